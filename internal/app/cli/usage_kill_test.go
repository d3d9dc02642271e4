package cli

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	lab "github.com/weir-relay/weir/internal/trial/process"
)

// A relay that is killed again and again bills each row once: what is inserted, counted, emitted and billed is one number.
func TestUsageSurvivesKills(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	stripe := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	server := httptest.NewServer(stripe.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(stripe.Close)
	listen, err := lab.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	config := saved(dir, "weir.yaml", fmt.Sprintf(`
database: {url: %q}
replication: {slot: %s}
policy: {lease: 4s}
lanes: {stripe: {stripe: {key: sk_test_weir, url: %q, timeout: 1s, rate: -1}}}
usage: {interval: 20ms, meters: {tokens: {grace: 200ms}}}
http: {listen: %q}
`, db.URL(), db.Name(), server.URL, listen))

	writing, stop := context.WithCancel(t.Context())
	var producing sync.WaitGroup
	for n := range 3 {
		producing.Go(func() {
			for writing.Err() == nil {
				_, err := db.Pool().Exec(t.Context(), `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT 'cus_' || $1, 'tokens', 0.25, date_trunc('hour', now()) - interval '1 second' - random() * interval '3 hours'
					FROM generate_series(1, (random() * 20)::int)`, fmt.Sprint(n))
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	start := func() *lab.Relay {
		relay, err := lab.Start(lab.Options{Program: os.Args[0], Config: config, Home: dir, Listen: listen, Log: io.Discard})
		if err != nil {
			t.Fatal(err)
		}
		return relay
	}
	for range 8 {
		var before int
		if err := db.Pool().QueryRow(t.Context(), `SELECT cut FROM weir.cursors`).Scan(&before); err != nil {
			t.Fatal(err)
		}
		relay := start()
		cuts := before + 1 + rand.IntN(10)
		pgtest.Eventually(t, time.Minute, func() bool {
			var now int
			return db.Pool().QueryRow(t.Context(), `SELECT cut FROM weir.cursors`).Scan(&now) == nil && now >= cuts
		})
		if err := relay.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	producing.Wait()
	relay := start()
	defer relay.Kill() //nolint:errcheck // the test is over
	pgtest.Eventually(t, 2*time.Minute, func() error {
		audits, err := report.ReadAudit(context.Background(), db.Pool())
		if err != nil {
			return err
		}
		if len(audits) != 1 {
			return fmt.Errorf("want one meter, got %+v", audits)
		}
		a, billed := audits[0], "nothing"
		if all := stripe.Usage(); len(all) == 1 {
			billed = all[0].Value.String()
		}
		if a.Drift() || a.Value != a.Total || a.Total != a.Emitted || a.Emitted != a.ItemsValue || a.ItemsValue != a.AcceptedValue || a.AcceptedValue != billed {
			return fmt.Errorf("%s is billed, and the audit says %+v", billed, a)
		}
		return nil
	})
}
