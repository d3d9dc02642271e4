package citus_test

import "strings"

func doctorOnWorkers(s *scene) {
	s.setUp()
	const well = "usage commits in the same transaction as your rows"
	s.weir(0, "weir doctor", well)

	const distribute = `SELECT create_distributed_function('weir_citus.record_usage_here'::regproc::regprocedure, '$1', `
	s.coordinator.exec(`CREATE TABLE apart (tenant text)`, `SELECT create_distributed_table('apart', 'tenant', colocate_with => 'none')`)
	for _, fault := range [][2]string{
		{distribute + `colocate_with => 'orders')`, "doesn't delegate"},
		{distribute + `colocate_with => 'apart', force_delegation => true)`, "doesn't delegate"},
		{`DROP FUNCTION weir_citus.enqueue`, "missing, or of another version: enqueue"},
	} {
		s.coordinator.exec(fault[0])
		s.weir(3, "weir doctor", fault[1])
		s.install(0, "public.orders")
	}
	s.coordinator.exec(`SELECT update_distributed_table_colocation('orders', colocate_with => 'none')`)
	s.weir(3, "weir doctor", "aren't colocated")
	s.install(1, "public.orders", "alter_distributed_table")
	s.coordinator.exec(`SELECT alter_distributed_table('weir_citus.events', colocate_with => 'public.orders')`)
	s.install(0, "public.orders")
	s.weir(0, "weir doctor", well)

	// A distributed table is neither attached nor subscribed to.
	s.weir(1, "weir usage attach public.orders --database first --apply", "Citus manages it")
	s.coordinator.wants(`SELECT count(*) FROM pg_attribute WHERE attname = 'weir_xact'`, "0")
	s.workers[0].wants(`SELECT count(*) FROM pg_attribute WHERE attname = 'weir_xact'`, "0")
	s.coordinator.exec(`ALTER TABLE orders ADD weir_orders xid8, ADD weir_xact xid8`)
	s.workers[0].exec(local, `CREATE VIEW weir.subscription_orders AS SELECT id AS key, weir_orders AS xact FROM orders`,
		`CREATE VIEW public.used AS SELECT tenant AS tenant_key, 'tokens' AS meter, tokens AS value, now() AS at, weir_xact FROM orders`)
	s.workers[0].refuses(`SELECT weir.subscribe('orders')`, "which Citus manages")
	s.weir(1, "weir usage attach public.used --database first --apply", "which Citus manages")
	s.workers[0].wants(`SELECT count(*) FROM weir.views`, "0")

	s.coordinator.add(s.workers[2])
	if out := s.weir(3, "weir doctor"); strings.Count(out, "isn't in the configuration") != 1 {
		s.t.Errorf("want one worker that isn't listed in\n%s", out)
	}
	s.configure(`database: {url: '` + s.workers[0].url.String() + `'}`)
	if out := s.weir(3, "weir doctor"); strings.Count(out, "isn't in the configuration") != 2 {
		s.t.Errorf("want two workers that aren't listed in\n%s", out)
	}
}

// weir may be on a coordinator only while that has all rows.
func onCoordinator(s *scene) {
	s.configure(`database: {url: '` + s.coordinator.url.String() + `'}`)
	s.weir(0, "weir migrate up")
	s.weir(0, "weir doctor", "has no workers")
	s.coordinator.add(s.workers[0])
	s.weir(0, "weir doctor", "once you distribute a table")
	s.coordinator.exec(`CREATE TABLE orders (tenant text)`, `SELECT create_distributed_table('orders', 'tenant')`)
	s.weir(3, "weir doctor", "a coordinator with distributed tables")
	s.weir(0, "weir migrate up")
	s.weir(1, "weir usage attach public.orders --apply", "Citus manages it")
	s.coordinator.exec(`SELECT citus_add_local_table_to_metadata('weir.inbox')`)
	s.weir(3, "weir doctor", "Citus manages weir.inbox")

	s.coordinator.exec(`DROP SCHEMA weir CASCADE`)
	s.weir(1, "weir migrate up", "List its workers")
	s.coordinator.wants(`SELECT to_regnamespace('weir')`, "")
}
