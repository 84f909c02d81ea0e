import os

import dj_database_url

ALLOWED_HOSTS = ["localhost"]
INSTALLED_APPS = ["cms"]
ROOT_URLCONF = "cms.urls"
DATABASES = {"default": dj_database_url.config()}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
# Without DEBUG, Django would report errors only by email.
LOGGING = {
    "version": 1,
    "handlers": {"stderr": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["stderr"]},
}

# The database is also the queue, which is enough for a small site.
CELERY_BROKER_URL = os.environ["DATABASE_URL"].replace("postgres:", "sqla+postgresql+psycopg2:", 1)
CELERY_WORKER_CONCURRENCY = 1
