import os
import time

from celery import Celery

app = Celery("cms", broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])


@app.task
def export(seconds: int) -> str:
    """Represents long work, which a deploy must not interrupt."""
    print("export started")
    time.sleep(seconds)
    return "exported"
