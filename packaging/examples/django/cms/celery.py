import os

from celery import Celery
from django.apps import apps

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "cms.settings")
app = Celery("cms")
app.config_from_object("django.conf:settings", namespace="CELERY")


@app.task
def ship(item: str) -> None:
    apps.get_model("cms.Order").objects.filter(item=item).update(is_shipped=True)
