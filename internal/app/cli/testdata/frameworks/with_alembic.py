import os
import subprocess

import psycopg2
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations

models = sa.MetaData()
sa.Table("accounts", models, sa.Column("id", sa.Integer, primary_key=True), sa.Column("stripe_customer_id", sa.Text))
sa.Table("requests", models, sa.Column("id", sa.Integer, primary_key=True),
         sa.Column("account_id", sa.ForeignKey("accounts.id")), sa.Column("input_tokens", sa.Integer),
         sa.Column("created_at", sa.DateTime(timezone=True), server_default=sa.func.now()))
engine = sa.create_engine("postgresql://", creator=lambda: psycopg2.connect(os.environ["DATABASE_URL"]))
models.create_all(engine)
subprocess.run(os.environ["INIT"], shell=True, check=True)

with engine.begin() as connection:
    context = MigrationContext.configure(connection)
    assert not compare_metadata(context, models)
    op = Operations(context)
    op.execute("INSERT INTO accounts VALUES (1, 'cus_Q1')")
    op.alter_column("requests", "input_tokens", type_=sa.BigInteger())
    op.execute("INSERT INTO requests VALUES (1, 1, 5000000000)")
    op.alter_column("requests", "input_tokens", new_column_name="tokens")
    op.execute("INSERT INTO requests VALUES (2, 1, 7)")
subprocess.run(os.environ["DEPLOY"], shell=True, check=True)

with engine.connect() as connection, connection.begin() as test:
    connection.execute(sa.text("INSERT INTO requests VALUES (3, 1, 100)"))
    assert connection.scalar(sa.text(os.environ["BILL"])) == 5_000_000_107
    test.rollback()
