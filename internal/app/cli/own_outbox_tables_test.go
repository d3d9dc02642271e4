package cli

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const nullLanes = "lanes: {events: {type: 'null'}, hooks: {type: 'null'}, stripe: {type: 'null'}}\nreplication: {enabled: false}\n"

const ownOutboxPage = "/docs/relay/own-outbox.md"

// Tables as common outbox libraries make them, each with rows that are pending and rows that aren't.
func TestOutboxTablesOfLibraries(t *testing.T) {
	for name, c := range map[string]struct{ table, entry, items, left, wantLeft string }{
		"pgx-outbox": {
			table: `CREATE TABLE outbox_messages (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, broker text, topic text,
						metadata jsonb, payload jsonb, created_at timestamp DEFAULT CURRENT_TIMESTAMP, published_at timestamp);
					INSERT INTO outbox_messages (broker, topic, payload, published_at)
					VALUES ('sns', 'a', '{"n": 0}', now()), ('sns', 'a', '{"n": 1}', NULL), ('sns', 'b', '{"n": 2}', NULL)`,
			entry: `{table: public.outbox_messages, pending: published_at IS NULL, order_by: id, time_zone: Asia/Tokyo,
					after_move: set published_at = now(), items: {events: {tenant_key: broker, subject_kind: topic}}}`,
			items:    `sns/a/{"n": 1} sns/b/{"n": 2}`,
			left:     `SELECT count(*)::text FROM outbox_messages WHERE published_at > timezone('UTC', now()) + interval '8 hours'`,
			wantLeft: "2",
		},
		"Namastack": {
			table: `CREATE TABLE outbox_record (id varchar PRIMARY KEY DEFAULT gen_random_uuid(), status varchar, record_key varchar,
						record_type varchar, payload text, created_at timestamptz, next_retry_at timestamptz, completed_at timestamptz);
					INSERT INTO outbox_record (status, record_key, record_type, payload, created_at, next_retry_at)
					SELECT 'NEW', 'k', 't', format('{"n": %s}', n), now() - n * interval '-1 ms', now() + (n / 3) * interval '1 h'
					  FROM generate_series(3, 1, -1) n`,
			entry: `{table: public.outbox_record, pending: "status = 'NEW' AND next_retry_at <= now()", order_by: created_at,
					order_key: record_key, after_move: "set status = 'COMPLETED', completed_at = now()",
					items: {events: {subject_kind: record_type}}}`,
			items:    `k/t/{"n": 1} k/t/{"n": 2}`,
			left:     `SELECT payload FROM outbox_record WHERE status = 'NEW'`,
			wantLeft: `{"n": 3}`,
		},
		"Symfony Messenger": {
			table: `CREATE TABLE messenger_messages (id bigserial PRIMARY KEY, body text, headers text, queue_name varchar,
						available_at timestamp(0) DEFAULT timezone('UTC', now()) - interval '1 s', delivered_at timestamp(0));
					INSERT INTO messenger_messages (body, headers, queue_name)
					VALUES ('O:1:"A"', '{"type": "A"}', 'default'), ('O:1:"B"', '{}', 'failed')`,
			entry: `{table: public.messenger_messages, order_by: "available_at, id", after_move: delete,
					pending: "queue_name = 'default' AND delivered_at IS NULL AND available_at <= now()", items: {events: {
					tenant_key: queue_name, payload: "jsonb_build_object('weir_body', body, 'weir_headers', headers::jsonb)"}}}`,
			items:    `default/usage/{"weir_body": "O:1:\"A\"", "weir_headers": {"type": "A"}}`,
			left:     `SELECT queue_name FROM messenger_messages`,
			wantLeft: "failed",
		},
		"MassTransit": {
			table: `CREATE SCHEMA "Bus";
					CREATE TABLE "Bus"."OutboxMessage" ("SequenceNumber" bigserial PRIMARY KEY, "OutboxId" uuid, "Body" text,
						"DestinationAddress" text, "EnqueueTime" timestamptz, "SentTime" timestamptz NOT NULL DEFAULT now());
					INSERT INTO "Bus"."OutboxMessage" ("OutboxId", "Body", "DestinationAddress")
					VALUES (md5('')::uuid, '{"n": 1}', 'rabbitmq://h/paid'), (NULL, '{"n": 2}', 'rabbitmq://h/paid')`,
			entry: `{table: '"Bus"."OutboxMessage"', order_by: '"SequenceNumber"', order_key: '"OutboxId"', after_move: delete,
					pending: '"OutboxId" IS NOT NULL AND coalesce("EnqueueTime" <= now(), true)', items: {events: {
					tenant_key: "'bus'", subject_kind: "split_part(\"DestinationAddress\", '/', 4)", payload: '"Body"'}}}`,
			items:    `bus/paid/{"n": 1}`,
			left:     `SELECT "Body" FROM "Bus"."OutboxMessage"`,
			wantLeft: `{"n": 2}`,
		},
		"Spring Modulith": {
			table: `CREATE TABLE event_publication (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), listener_id text, event_type text,
						serialized_event text, publication_date timestamptz DEFAULT clock_timestamp(), completion_date timestamptz);
					INSERT INTO event_publication (listener_id, event_type, serialized_event)
					VALUES ('kafka', 'a.Paid', '{"n": 1}'), ('mail', 'a.Paid', '{"n": 1}'), ('kafka', 'a.Voided', '{"n": 2}')`,
			entry: `{table: public.event_publication, pending: "completion_date IS NULL AND listener_id = 'kafka'",
					order_by: publication_date, after_move: set completion_date = now(),
					items: {events: {tenant_key: "'app'", subject_kind: event_type, payload: serialized_event}}}`,
			items:    `app/a.Paid/{"n": 1} app/a.Voided/{"n": 2}`,
			left:     `SELECT listener_id FROM event_publication WHERE completion_date IS NULL`,
			wantLeft: "mail",
		},
		"no key, and a join": {
			table: `CREATE TABLE accounts AS SELECT 1 AS id, 'acme' AS name;
					CREATE TABLE queue (seq serial, account int, payload json, key text, error text, line text);
					INSERT INTO queue (account, payload) VALUES (1, '{"n":1}')`,
			entry: `{table: public.queue, key: seq, order_by: seq, after_move: delete,
					items: {events: {tenant_key: "SELECT name FROM public.accounts a WHERE a.id = queue.account"}}}`,
			items:    `acme/usage/{"n": 1}`,
			left:     `WITH app AS (INSERT INTO queue DEFAULT VALUES), other AS (UPDATE queue SET key = '') SELECT count(*)::text FROM queue`,
			wantLeft: "0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "pgx-outbox" {
				pgtest.Long(t)
			}
			entry := strings.Join(strings.Fields(c.entry), " ")
			weir, db, _ := withTables(t, c.table, nullLanes+"subscriptions: {theirs: "+entry+"}\n")
			confirmMigration(weir, "Has your old relay stopped")
			weir.run("run", "--once").wants(exitOK)
			finds(t, db, `SELECT concat_ws('/', tenant_key, subject_kind, payload) FROM weir.items WHERE state = 'accepted' ORDER BY id`, c.items)
			finds(t, db, c.left, c.wantLeft)
			weir.run("subscriptions").wants(exitOK)
		})
	}
}

// The page's table for high volume, with an event for several lanes, from the first preview to the way back.
func TestOutboxTableFromStartToEnd(t *testing.T) {
	pgtest.Long(t)
	volume := blocks(t, repository+ownOutboxPage, "## A table for high volume")
	several := blocks(t, repository+ownOutboxPage, "## One event for several lanes")[0].text
	const completion = `INSERT INTO outbox (tenant, kind, payload) VALUES ('acme', 'completion', '{"customer": "cus_1", "input": 7, "output": 9}')`
	c, db, edit := withTables(t, volume[0].text, nullLanes+volume[1].text)
	db.Exec(t, `INSERT INTO outbox (tenant, kind, payload, created_at) VALUES ('acme', 'signup', '{}', now() - interval '50 hours')`)
	c.run("doctor", "--offline").wants(exitFindings, "differs from the setting subscriptions.outbox")
	c.run("run", "--once").wants(exitFailed, "run weir migrate up")

	var preview Upgrade
	c.run("migrate", "up", "--json").wants(exitFindings, "1 row is pending now", "the oldest is 2 days").json(&preview)
	db.Exec(t, completion) // the application goes on, and the token stays valid
	c.run("migrate", "up", "--yes", "--token", preview.Token).wants(exitOK, "Applied subscriptions.outbox")
	for _, command := range [][]string{{"status"}, {"subscriptions"}, {"doctor", "--offline"}} {
		if r := c.run(command...); !strings.Contains(r.stdout, "2 pending rows, the oldest 2d2h old") {
			t.Errorf("weir %s doesn't show the pending rows:\n%s", command[0], r.stdout)
		}
	}

	edit(volume[1].text, several)
	confirmMigration(c, "The lane hooks gets 2 of them", "The lane stripe gets 1 of them, as the item input_tokens")
	db.Exec(t, `INSERT INTO outbox (tenant, kind, payload) VALUES ('bad', 'signup', '17'), ('bad', 'signup', '{}')`)
	c.run("run", "--once").wants(exitOK)
	finds(t, db, `SELECT concat_ws('/', exporter, subject_ref, payload ->> 'value') FROM weir.items ORDER BY id`,
		"events/public.outbox:1 hooks/public.outbox:1 events/public.outbox:2 hooks/public.outbox:2 "+
			"stripe/public.outbox:2:input_tokens/7 stripe/public.outbox:2:output_tokens/9")
	c.run("subscriptions").wants(exitFindings, "holds 1 row", "  3: new row for relation")
	c.run("doctor", "--offline").wants(exitFindings, "outbox: 1 row can't become items")

	edit(several, "subscriptions: {}\n")
	confirmMigration(c, "Stop moving the rows of public.outbox")
	db.Exec(t, completion)
	c.run("run", "--once").wants(exitOK)
	finds(t, db, `SELECT id::text FROM outbox ORDER BY id`, "3 4 5")

	var removal struct{ Token string }
	c.run("migrate", "remove", "--lose-unsent", "--json").wants(exitOK, "weir_inserts").json(&removal)
}

func TestOutboxTablesOfTwoDatabases(t *testing.T) {
	t.Parallel()
	volume := blocks(t, repository+ownOutboxPage, "## A table for high volume")
	databases := map[string]*pgtest.DB{"eu": pgtest.Migrated(t), "us": pgtest.Migrated(t)}
	settings := nullLanes + volume[1].text + "databases:\n"
	for _, label := range []string{"eu", "us"} {
		databases[label].Exec(t, volume[0].text+`INSERT INTO outbox (tenant, kind, payload) VALUES ('acme', 'paid', '{}')`)
		settings += "  " + label + ": {url: '" + databases[label].URL() + "'}\n"
	}
	dir := t.TempDir()
	saved(dir, "weir.yaml", settings)
	c := newCLI(t, "WEIR_CONFIG="+dir+"/weir.yaml", "WEIR_STRIPE_URL=http://127.0.0.1:1")
	for label, db := range databases {
		var preview Upgrade
		c.run("--database", label, "migrate", "up", "--json").json(&preview)
		c.run("--database", label, "migrate", "up", "--yes", "--token", preview.Token).wants(exitOK, "Applied")
		db.Exec(t, `SELECT weir.move_searched('outbox', 1000, NULL, NULL, NULL, 0, 0, false, '{}')`)
		finds(t, db, `SELECT subject_ref FROM weir.items`, label+"/public.outbox:1")
	}
	databases["us"].Exec(t, `UPDATE weir.outbox_tables SET origin = NULL`) // as release 0.7.0 has stored it
	if output := c.run("doctor", "--offline").stdout; strings.Count(output, "can get the same identifier") != 1 || strings.Contains(output, "differs") {
		t.Errorf("want one warning of a collision:\n%s", output)
	}
}

// A test database gets the outbox tables without a confirmation, and stays a test database.
func TestOutboxTableInATestDatabase(t *testing.T) {
	pgtest.Long(t)
	volume := blocks(t, repository+ownOutboxPage, "## A table for high volume")
	c, db, _ := withTables(t, volume[0].text, nullLanes+volume[1].text)
	c.run("test", "reset").wants(exitOK)
	db.Exec(t, `INSERT INTO outbox (tenant, kind, payload) VALUES ('acme', 'signup', '{}')`)
	c.run("run", "--once").wants(exitOK)
	finds(t, db, `SELECT mode FROM weir.items`, "test")
	c.run("test", "reset").wants(exitOK)
}

// No policy lets the table's owner see a row. That is an error, and never an empty table.
func TestOutboxTableWithRowSecurity(t *testing.T) {
	pgtest.Long(t)
	h := newHosted(t, "")
	h.weir("migrate up")
	h.exec(`CREATE TABLE public.meter_events (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), customer text, quantity int,
			status text DEFAULT 'pending', created_at timestamptz DEFAULT now());
		INSERT INTO public.meter_events (customer, quantity, status) VALUES ('cus_1', 1, 'pending'), ('cus_1', 2, 'failed');
		ALTER TABLE public.meter_events ENABLE ROW LEVEL SECURITY`)
	file := t.TempDir() + "/weir.yaml"
	must(os.WriteFile(file, []byte(nullLanes+`
subscriptions:
  usage:
    table: public.meter_events
    pending: status IN ('pending', 'failed')
    order_by: created_at
    after_move: set status = 'sent'
    items:
      stripe:
        mode: test
        tenant_key: customer
        payload: jsonb_build_object('customer', customer, 'meter', 'runs', 'value', quantity, 'timestamp', created_at)
`), 0o600))
	owner := newCLI(t, "WEIR_CONFIG="+file, "WEIR_DATABASE_URL="+h.url("@owner"))
	confirmMigration(owner, "2 rows are pending")

	h.exec(`ALTER TABLE public.meter_events FORCE ROW LEVEL SECURITY`)
	owner.run("migrate", "up").wants(exitFailed, "BYPASSRLS")
	owner.run("run", "--once").wants(exitFailed, "row-level security")
	owner.run("subscriptions").wants(exitFindings, "row-level security")

	h.exec(`ALTER TABLE public.meter_events NO FORCE ROW LEVEL SECURITY`)
	owner.run("run", "--once").wants(exitOK)
	finds(t, h.db, `SELECT payload ->> 'value' FROM weir.items ORDER BY 1`, "1 2")
}

// A subscription with a mark still works on an outbox table, and weir doctor says that its keys shuffle the rows.
func TestDoctorWarnsOfAMarkedOutbox(t *testing.T) {
	pgtest.Long(t)
	table := blocks(t, repository+ownOutboxPage, "## Let weir empty the table")[0].text
	c, _, _ := withTables(t, table+`
ALTER TABLE event_outbox ADD weir_events xid8 UNIQUE DEFAULT pg_current_xact_id();
CREATE VIEW weir.subscription_events AS
SELECT outbox_id AS key, weir_events AS xact, 'events' AS exporter, 'app' AS tenant_key, event_id::text AS subject_ref,
       'live' AS mode, '1' AS mapping_version, payload, aggregate_id::text AS order_key
  FROM event_outbox;
SELECT weir.subscribe('events')`, nullLanes+"subscriptions: {events: {}}\n")
	if output := c.run("doctor", "--offline").stdout; !strings.Contains(output, "in the order of their key, which is a uuid") {
		t.Errorf("no warning in:\n%s", output)
	}
}

// weir run joins its movers to its lanes, so a row's item is claimed by the transaction that has made it.
func TestOutboxTableIsMovedAndClaimedInOneCommit(t *testing.T) {
	volume := blocks(t, repository+ownOutboxPage, "## A table for high volume")
	c, db, _ := withTables(t, volume[0].text, "lanes: {events: {type: 'null'}}\n"+volume[1].text)
	c.env = slices.DeleteFunc(c.env, func(variable string) bool { return strings.HasPrefix(variable, "WEIR_STRIPE_") })
	c.env = append(c.env, "WEIR_REPLICATION_SLOT="+db.Name())
	confirmMigration(c)
	db.Exec(t, `
CREATE TABLE claimed_at_once (id bigint);
CREATE FUNCTION note_claim() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO public.claimed_at_once SELECT id FROM weir.outbox WHERE id = NEW.id AND inserted_at >= transaction_timestamp();
    RETURN NULL;
END $$;
CREATE TRIGGER note_claim AFTER UPDATE OF lease_token ON weir.deliveries FOR EACH ROW EXECUTE FUNCTION note_claim()`)
	c.relay()
	pgtest.Eventually(t, time.Minute, func() bool {
		db.Exec(t, `INSERT INTO outbox (tenant, kind, payload) VALUES ('acme', 'signup', '{}')`)
		return valueOf(t, db.Pool(), `SELECT EXISTS (SELECT FROM claimed_at_once)::text`) == "true"
	})
	pgtest.Eventually(t, time.Minute, func() bool {
		return valueOf(t, db.Pool(), `SELECT (EXISTS (SELECT FROM outbox) OR EXISTS (SELECT FROM weir.deliveries WHERE open))::text`) == "false"
	})
	finds(t, db, `SELECT (count(*) = (SELECT last_value FROM outbox_id_seq) AND max(attempts) = 1)::text FROM weir.deliveries`, "true")
}
