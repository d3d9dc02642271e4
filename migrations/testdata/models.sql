-- What ORMs send for a model of weir.new_items and weir.new_usage, with their parameters written out. Each statement
-- follows its ORM's name, and has references of its own. PAYLOAD stands for a payload.

-- Sequelize 6: create
INSERT INTO "weir"."new_items" ("id","tenant_key","subject_ref","mode","payload") VALUES (DEFAULT,'acme','s1','test',PAYLOAD)
RETURNING "id","tenant_key","subject_kind","subject_ref","exporter","mode","payload","inserted_at","due_at";

-- Sequelize 6: bulkCreate with ignoreDuplicates
INSERT INTO "weir"."new_items" ("id","tenant_key","subject_ref","mode","payload")
VALUES (DEFAULT,'acme','s2','test',PAYLOAD),(DEFAULT,'acme','s3','test',PAYLOAD) ON CONFLICT DO NOTHING
RETURNING "id","tenant_key","subject_kind","subject_ref","exporter","mode","payload","inserted_at","due_at";

-- Sequelize 6: bulkCreate of usage
INSERT INTO "weir"."new_usage" ("event_id","tenant_key","meter","value") VALUES ('s2','acme','tokens','5'),('s3','acme','tokens','5')
RETURNING "event_id","tenant_key","meter","value","at";

-- TypeORM 1: insert
INSERT INTO "weir"."new_items"("tenant_key", "subject_kind", "subject_ref", "mode", "payload", "inserted_at", "due_at")
VALUES ('acme', DEFAULT, 't2', 'test', PAYLOAD, DEFAULT, DEFAULT), ('acme', DEFAULT, 't3', 'test', PAYLOAD, DEFAULT, DEFAULT)
RETURNING "id", "subject_kind", "inserted_at";

-- TypeORM 1: save of usage
INSERT INTO "weir"."new_usage"("event_id", "tenant_key", "meter", "value", "at") VALUES ('t1', 'acme', 'tokens', '5', DEFAULT);

-- Django 6: bulk_create
INSERT INTO "weir"."new_items" ("tenant_key", "subject_ref", "mode", "payload", "due_at", "inserted_at")
SELECT * FROM UNNEST(('{acme,acme}')::text[], ('{d2,d3}')::text[], ('{test,test}')::text[], (ARRAY[PAYLOAD, PAYLOAD])::jsonb[],
       ('{NULL,NULL}')::timestamp with time zone[], ('{2026-03-01 14:00Z,2026-03-01 14:00Z}')::timestamp with time zone[])
RETURNING "weir"."new_items"."id";

-- Django 6: create of usage
INSERT INTO "weir"."new_usage" ("event_id", "tenant_key", "meter", "value", "at") VALUES ('d1', 'acme', 'tokens', 5, NULL);

-- SQLAlchemy 2: add_all
INSERT INTO weir.new_items (tenant_key, subject_ref, mode, payload, due_at)
SELECT p0::VARCHAR, p1::VARCHAR, p2::VARCHAR, p3::JSONB, p4::TIMESTAMP WITH TIME ZONE
  FROM (VALUES ('acme', 'a2', 'test', PAYLOAD::JSONB, NULL::TIMESTAMP WITH TIME ZONE, 0),
               ('acme', 'a3', 'test', PAYLOAD::JSONB, NULL::TIMESTAMP WITH TIME ZONE, 1)) AS imp_sen(p0, p1, p2, p3, p4, sen_counter)
 ORDER BY sen_counter
RETURNING weir.new_items.id, weir.new_items.inserted_at, weir.new_items.id AS id__1;

-- Active Record 6: create!, without partial writes
INSERT INTO "weir"."new_items" ("tenant_key", "subject_kind", "subject_ref", "exporter", "destination_account", "mode",
       "mapping_version", "payload", "order_key", "source", "traceparent", "quarantine_reason", "inserted_at", "identity", "due_at",
       "row_created_at")
VALUES ('acme', NULL, 'r1', NULL, NULL, 'test', NULL, PAYLOAD, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL) RETURNING "id";

-- Prisma 7: create
INSERT INTO "weir"."new_items" ("tenant_key","subject_kind","subject_ref","mode","payload","inserted_at")
VALUES ('acme','usage','p1','test',PAYLOAD,'2026-03-01 14:00:00.928+00')
RETURNING "weir"."new_items"."id", "weir"."new_items"."tenant_key", "weir"."new_items"."payload", "weir"."new_items"."due_at";
