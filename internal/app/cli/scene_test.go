package cli

import (
	"time"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// scene is a database in which a documented command has something to do, a Stripe, and a person's shell.
type scene struct {
	*billing
	shell *shell
}

// an item in a state is what most commands are about.
func an(state machine.State) func(*scene) map[string]string {
	return func(s *scene) map[string]string {
		return map[string]string{"ID": arg(stage(s.t, s.db, "documented", state))}
	}
}

// unsent is usage that Stripe lacks, and that weir takes for accepted.
func unsent(s *scene) map[string]string {
	return map[string]string{"IDS": arg(s.accepted("cus_1", "7", false))}
}

func unsure(s *scene) map[string]string {
	return map[string]string{"ID": arg(s.uncertain("cus_1", "7", true))}
}

// unverified is an old item that Stripe's sums couldn't clear.
func unverified(s *scene) map[string]string {
	id := s.uncertain("cus_1", "7", false)
	s.db.Exec(s.t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	s.db.Exec(s.t, `UPDATE weir.deliveries SET last_error = 'unverified' WHERE id = $1`, id)
	s.db.Exec(s.t, `ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
	return nil
}

// stray is usage of a meter that isn't configured.
func stray(s *scene) map[string]string {
	happens(s.t, s.db, time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC), "seets", "3")
	if _, err := (&pass.Cutter{DB: s.db.Pool()}).Cut(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	return map[string]string{"METER": "seets"}
}

func old(s *scene) map[string]string {
	stage(s.t, s.db, "a", machine.Accepted)
	stage(s.t, s.db, "c", machine.Confirmed)
	s.db.Exec(s.t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	s.db.Exec(s.t, `UPDATE weir.deliveries SET accepted_at = accepted_at - interval '100 days', confirmed_at = confirmed_at - interval '100 days'`)
	s.db.Exec(s.t, `ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
	return nil
}

func expired(s *scene) map[string]string {
	strand(s.t, s.db, "documented")
	return nil
}

func copied(s *scene) map[string]string {
	s.db.Exec(s.t, `UPDATE weir.home SET history = regexp_replace(history, '[0-9]+$', '1'), seen_at = clock_timestamp()`)
	var found Home
	s.run("adopt", "--json").json(&found)
	return map[string]string{"HISTORY": found.History}
}

// uncounted is usage that came with a dump.
func uncounted(s *scene) map[string]string {
	happens(s.t, s.db, time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC), "api", "1", "2")
	s.db.Exec(s.t, dumpedCursor)
	return map[string]string{"TIME": "2026-03-01T14:00:00Z"}
}

// torn is an item without its delivery.
func torn(s *scene) map[string]string {
	s.db.Exec(s.t, `SET LOCAL session_replication_role = replica;
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'r', 'test', '1', '{}')`)
	return nil
}

// surplus is what Stripe has from somebody else.
func surplus(s *scene) map[string]string {
	s.accepted("cus_1", "5", true)
	s.deliver(s.foreign("cus_1", "3"))
	return nil
}

// acknowledged is a surplus that somebody has acknowledged.
func acknowledged(s *scene) map[string]string {
	surplus(s)
	s.run("reconcile", "--acknowledge", "--yes", "--reason", "the importer", "--token", s.token("reconcile", "--acknowledge")).wants(exitOK)
	return map[string]string{"--undo": "--undo 1"}
}

func drifted(s *scene) map[string]string {
	unsent(s)
	s.run("reconcile", "--apply").wants(exitFindings)
	return nil
}

func previewed(s *scene) map[string]string {
	unsure(s)
	return map[string]string{"--token …": "--token " + s.token("recover")}
}

func held(s *scene) map[string]string {
	id := arg(stage(s.t, s.db, "documented", machine.Pending))
	s.confirm("disputed", "hold", id).wants(exitOK)
	return nil
}

// live is an item for the other mode than the relays'.
func live(s *scene) map[string]string {
	var id int64
	err := s.db.Pool().QueryRow(s.t.Context(), `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason)
		VALUES ('t', 'r', 'live', '1', jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', 1, 'timestamp', now()), 'mode_mismatch') RETURNING id`).Scan(&id)
	if err != nil {
		s.t.Fatal(err)
	}
	return map[string]string{"ID": arg(id)}
}

// quarantined is an item to select by a filter.
func quarantined(s *scene) map[string]string {
	live(s)
	return map[string]string{"TENANT": "t", "REASON": "mode_mismatch"}
}

func piped(*scene) map[string]string {
	return map[string]string{"weir": "cat usage.ndjson | weir"}
}

// refused is a line that goes to the file of errors.
func refused(s *scene) map[string]string {
	saved(s.shell.dir, "usage.ndjson", "{}\n")
	return map[string]string{"--errors": "--errors bad.ndjson usage.ndjson"}
}

func slotted(s *scene) map[string]string {
	s.run("slot", "create").wants(exitOK)
	return nil
}

func relayed(s *scene) map[string]string {
	listen := freePort(s.t)
	s.shell.env = append(s.shell.env, "WEIR_HTTP_LISTEN=127.0.0.1:"+listen)
	s.shell.serve("exec weir run")
	pgtest.Eventually(s.t, time.Minute, func() bool {
		ask, metrics := s.shell.command("curl --silent http://127.0.0.1:" + listen + "/metrics")
		return ask.Run() == nil && positive(metrics.String(), "weir_streaming")
	})
	return map[string]string{"9464": listen}
}

// pausedLane is a lane that a person has paused.
func pausedLane(s *scene) map[string]string {
	s.db.Exec(s.t, `INSERT INTO weir.lane_controls (exporter, paused_at, paused_by, pause_reason)
		VALUES ('stripe', now(), 'operator', 'maintenance')`)
	return map[string]string{"LANE": "stripe"}
}
