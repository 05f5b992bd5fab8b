# A Sidekiq worker and producer. See tests/integration/test_job_libraries.py.
require 'sidekiq'

$stdout.sync = true
Sidekiq.logger.level = Logger::WARN

class ReportJob
  include Sidekiq::Worker

  def perform(number)
    $stdout.write("ran #{number}\n")
  end
end

def produce
  $stdin.each_line do |line|
    ReportJob.perform_async(line.to_i)
    $stdout.write("added #{line}")
  rescue StandardError => e
    warn e.message
  end
end

Sidekiq.configure_server { |config| config.on(:startup) { Thread.new { produce } } }
