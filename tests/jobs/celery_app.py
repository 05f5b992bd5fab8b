"""A Celery worker and producer. See tests/integration/clients/test_job_libraries.py."""

import os
import sys
import time

from celery import Celery

app = Celery("jobs", broker=os.environ["REDIS_URL"])
app.conf.update(task_acks_late=True, broker_transport_options={"visibility_timeout": 10})


@app.task(name="report")
def report(number):
    time.sleep(float(os.environ.get("JOB_SECONDS", 0)))
    os.write(1, f"ran {number}\n".encode())


def produce():
    for line in sys.stdin:
        try:
            report.delay(int(line))
            os.write(1, f"added {line}".encode())
        except Exception as error:
            os.write(2, f"{str(error)[-300:]}\n".encode())  # One write cannot split other lines.


if os.fork() == 0:
    produce()
else:
    app.worker_main(["--quiet", "worker", "--concurrency=2", "--without-mingle"])
