import io
import os
import subprocess

import django
from django.conf import settings
from django.core.management import call_command
from django.db import connection, migrations, models, transaction
from django.db.migrations.state import ProjectState
from psycopg2.extensions import parse_dsn

dsn = parse_dsn(os.environ["DATABASE_URL"])
database = {"ENGINE": "django.db.backends.postgresql", "NAME": dsn.pop("dbname"), "OPTIONS": dsn}
settings.configure(USE_TZ=True, DATABASES={"default": database})
django.setup()
state = ProjectState()


def migrate(*operations):
    migration = migrations.Migration("step", "app")
    migration.operations = operations
    with connection.schema_editor() as editor:
        return migration.apply(state, editor).apps.get_model("app", "Request").objects


def inspect():
    out = io.StringIO()
    call_command("inspectdb", include_views=True, stdout=out)
    return out.getvalue()


migrate(
    migrations.CreateModel("Account", [
        ("id", models.AutoField(primary_key=True)), ("stripe_customer_id", models.TextField())]),
    migrations.CreateModel("Request", [
        ("id", models.AutoField(primary_key=True)), ("account", models.ForeignKey("app.Account", models.CASCADE)),
        ("input_tokens", models.IntegerField()), ("created_at", models.DateTimeField(auto_now_add=True))]))
schema = inspect()
subprocess.run(os.environ["INIT"], shell=True, check=True)
assert inspect() == schema

state.apps.get_model("app", "Account").objects.create(stripe_customer_id="cus_Q1")
requests = migrate(migrations.AlterField("request", "input_tokens", models.BigIntegerField()))
requests.create(account_id=1, input_tokens=5_000_000_000)
requests = migrate(migrations.RenameField("request", "input_tokens", "tokens"))
requests.create(account_id=1, tokens=7)
subprocess.run(os.environ["DEPLOY"], shell=True, check=True)

with transaction.atomic(), connection.cursor() as cursor:
    requests.create(account_id=1, tokens=100)
    cursor.execute(os.environ["BILL"])
    assert cursor.fetchone() == (5_000_000_107,)
    transaction.set_rollback(True)
