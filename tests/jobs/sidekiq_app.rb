# A Sidekiq worker and producer. See tests/integration/clients/test_job_libraries.py.
require 'sidekiq'

$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.logger.level = Logger::WARN

class ReportJob
  include Sidekiq::Worker

  def perform(number)
    sleep ENV['JOB_SECONDS'].to_f
    $stdout.write("ran #{number}\n")
  end
end

INPUT_LOCK = Mutex.new

def produce
  loop do
    line = INPUT_LOCK.synchronize { $stdin.gets } or break
    ReportJob.perform_async(line.to_i)
    $stdout.write("added #{line}")
  rescue StandardError => e
    warn e.message
  end
end

Sidekiq.configure_server { |config| config.on(:startup) { 4.times { Thread.new { produce } } } }
