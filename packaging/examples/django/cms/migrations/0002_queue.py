from django.db import migrations

from ..celery import app


def create_queue(*_: object) -> None:
    """Celery would create its tables on first use, which fails if several processes try at once."""
    with app.connection_for_write() as connection:
        connection.default_channel.queue_declare(app.conf.task_default_queue)


class Migration(migrations.Migration):
    dependencies = [("cms", "0001_initial")]
    operations = [migrations.RunPython(create_queue)]
