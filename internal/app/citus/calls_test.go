package citus_test

import (
	"fmt"
	"strings"
)

// A call writes in the transaction that has the tenant's row, or fails.
func calls(s *scene) {
	s.setUp()
	at := s.workerOf("cus_acme")
	worker, other := s.workers[at], s.workers[1-at]
	s.app.exec(statements(s.documented("BEGIN"))...)
	worker.wants(`SELECT xact::xid FROM weir.usage`, s.coordinator.text(`SELECT xmin FROM orders WHERE tenant = 'cus_acme'`))
	s.app.exec(`BEGIN`, `SELECT weir_citus.record_usage('cus_acme', 'tokens', 1, event_id => 'a')`,
		`SELECT weir_citus.enqueue('cus_acme', 'a', 'test', '1', '{}', exporter => 'other')`, `ROLLBACK`)
	s.app.exec(`DO $$ BEGIN PERFORM * FROM weir_citus.record_usage('cus_acme', 'tokens', 6); END $$`)
	for _, sql := range []string{
		`SELECT weir_citus.record_usage('cus_acme', 'tokens', at => clock_timestamp())`,
		`SELECT weir_citus.record_usage('cus_acme', 'tokens', n) FROM generate_series(1, 2) n`,
		`WITH o AS (INSERT INTO orders VALUES ('cus_acme', 2, 1) RETURNING *) SELECT weir_citus.record_usage(tenant, 'tokens') FROM o`,
		`SELECT weir_citus.record_usage(tenant, 'tokens', tokens) FROM orders`,
		`SELECT weir_citus.record_usage('cus_acme', 'tokens', tokens) FROM orders`,
		`SELECT weir_citus.enqueue(tenant, 'a', 'test', '1', '{}') FROM orders WHERE tenant = 'cus_acme'`,
		`DO $$ BEGIN PERFORM weir_citus.enqueue('cus_acme', 'a', 'test', '1', '{}'); END $$`,
	} {
		s.app.refuses(sql, "WE003")
		other.refuses(sql, "WE003") // a worker has a schema weir, but not the tenant's
	}
	other.exec(`SELECT weir_citus.record_usage('cus_acme', 'tokens', 60, key => 'it''s FROM here')`)
	worker.wants(`SELECT sum(value) + (SELECT count(*) FROM weir.outbox) FROM weir.usage`, "1800")
	other.wants(`SELECT count(*) FROM weir.usage`, "0")

	// The ids of events move with the shard.
	const event = `SELECT weir_citus.record_usage('cus_acme', 'tokens', 5, event_id => 'a')`
	s.app.wants(event, "t")
	s.app.wants(event, "f")
	s.moveShard("cus_acme", 1-at)
	s.app.wants(event, "f")
	s.app.refuses(strings.Replace(event, "5", "6", 1), "WE001")
	other.wants(`SELECT count(*) FROM weir.usage`, "0")

	// An id is removed once its event would wait for a person because of its age.
	const old = `SELECT weir_citus.record_usage('cus_acme', 'tokens', event_id => 'old', at => '2020-01-01Z')`
	s.app.wants(old, "t")
	other.exec(`UPDATE weir.usage_memory SET since = now()`, `DELETE FROM weir.usage_events`)
	s.app.wants(strings.Replace(event, "'a'", "'b'", 1), "t")
	s.coordinator.wants(`SELECT string_agg(event_id, ' ' ORDER BY event_id) FROM weir_citus.events`, "a b")
	s.app.wants(old, "t")
	other.wants(`SELECT data ->> 'event_id' FROM weir.waiting_usage WHERE reason = 'forgotten'`, "old")

	// A new worker has the functions, and takes no usage until it is migrated.
	s.coordinator.add(s.workers[2])
	s.moveShard("cus_acme", 2)
	s.app.refuses(`SELECT weir_citus.record_usage('cus_acme', 'tokens')`, "has no schema weir")
}

func tenantTypes(s *scene) {
	s.setUp()
	s.coordinator.exec(`CREATE TABLE days (day date)`, `SELECT create_distributed_table('days', 'day')`,
		`CREATE TABLE plans (name text)`, `SELECT create_reference_table('plans')`)
	s.install(1, "public.days", "of type date")
	s.install(1, "public.plans", "no table public.plans that is distributed")
	s.weir(1, "weir migrate citus public.orders --coordinator "+s.workers[0].url.String(), "is a worker")
	for kind, tenant := range map[string]string{"text": "globex", "bigint": "12345678901", "integer": "7", "varchar(20)": "acme", "uuid": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"} {
		s.coordinator.exec(`DROP SCHEMA weir_citus CASCADE`, `DROP TABLE orders`,
			`CREATE TABLE orders (tenant `+kind+` PRIMARY KEY)`, `SELECT create_distributed_table('orders', 'tenant')`)
		s.install(0, "public.orders")
		s.coordinator.refuses(`SELECT weir_citus.record_usage(NULL, 'tokens')`, "the tenant is null")
		s.coordinator.refuses(`SELECT weir_citus.enqueue(NULL, 'a', 'test', '1', '{}')`, "the tenant is null")
		worker := s.workers[s.workerOf(tenant)]
		worker.exec(`UPDATE weir.usage_memory SET since = '2021-01-01Z'`)
		session := []string{`PREPARE call AS SELECT weir_citus.record_usage($1, 'tokens', event_id => $2)`,
			`INSERT INTO weir_citus.events SELECT '` + tenant + `', '', n, 0, '2020-01-01Z' FROM generate_series(1, 90) n`,
			`BEGIN`, `INSERT INTO orders VALUES ('` + tenant + `')`}
		for n := range 20 { // Postgres plans a statement differently from its sixth run on
			session = append(session, fmt.Sprintf(`EXECUTE call('%s', '%s %d')`, tenant, kind, n/2))
		}
		s.coordinator.exec(append(session, `COMMIT`)...)
		worker.wants(`SELECT count(*) || ' in ' || xact::xid FROM weir.usage WHERE tenant_key = '`+tenant+`' GROUP BY xact`,
			"10 in "+s.coordinator.text(`SELECT xmin FROM orders WHERE tenant = '`+tenant+`'`))
		s.coordinator.wants(`SELECT count(*) FROM weir_citus.events`, "10")
	}
}
