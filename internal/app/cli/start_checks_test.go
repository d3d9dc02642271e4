package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// A relay that comes up before Postgres refuses what it would have refused at once, and otherwise bills as usual.
func TestSettingsAreCheckedOncePostgresAnswers(t *testing.T) {
	pgtest.Long(t)
	const peak = "{aggregate: max, repeat: false, lane: %s, event: seats}"
	usual := oneLane{"stripe", ownKey, "meters: {seats: " + fmt.Sprintf(peak, "stripe") + "}"}
	for name, tt := range map[string]struct {
		next    oneLane
		then    string // happens to the database
		refusal string
	}{
		"the same settings": {next: usual},
		"a renamed lane": {
			next: oneLane{"billing", ownKey, "meters: {seats: " + fmt.Sprintf(peak, "billing") + "}"},
		},
		"a second peak": {
			next: oneLane{"stripe", ownKey, fmt.Sprintf("meters: {seats: %[1]s, people: %[1]s}", fmt.Sprintf(peak, "stripe"))},
			then: `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_c', 'people', 8)`, // waits for an answer
		},
		"an older schema": {
			next:    usual,
			then:    `DELETE FROM weir.migrations WHERE version_id = (SELECT max(version_id) FROM weir.migrations)`,
			refusal: "run weir migrate up",
		},
		"a check that keeps failing": {
			next:    usual,
			then:    `ALTER TABLE weir.lane_facts RENAME TO lost`,
			refusal: "weir.lane_facts",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRedeployed(t)
			r.subscribe(0, "c", "classic", "seats")
			r.subscribe(time.Minute, "c", "classic", "tokens")
			r.deploy(usual)
			r.seats(time.Hour, "seats", 8)
			r.work()
			r.deploy(tt.next)
			r.db.Exec(t, `INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, payload)
				VALUES ($1, 'c', 'a', 'test', jsonb_build_object('customer', 'cus_c', 'meter', 'tokens', 'value', '50', 'timestamp', now()))`,
				tt.next.lane)
			if tt.then != "" {
				r.db.Exec(t, tt.then)
			}

			const itemsSQL = `SELECT count(*)::text FROM weir.deliveries WHERE accepted_at IS NOT NULL`
			stop, ended := r.startBeforePostgres()
			if tt.refusal != "" {
				(<-ended).wants(exitFailed, tt.refusal)
				r.has("1", itemsSQL)
				return
			}
			pgtest.Eventually(t, time.Minute, func() error {
				var sent string
				if err := r.db.Pool().QueryRow(t.Context(), itemsSQL).Scan(&sent); err != nil || sent == "2" {
					return err
				}
				return fmt.Errorf("%s items are sent", sent)
			})
			stop()
			(<-ended).wants(exitOK)
			r.invoiced("c[{8}] c[{50}]")
		})
	}
}

// startBeforePostgres runs a relay, and lets it reach the database once it says that it can't.
func (r *redeployed) startBeforePostgres() (stop func(), ended <-chan *result) {
	database, err := url.Parse(r.db.URL())
	must(err)
	between, err := proxy.New(database.Host)
	must(err)
	r.t.Cleanup(between.Close)
	between.Close()
	database.Host = between.Address()
	listen := freeAddress(r.t)
	relay := *r.cli
	relay.env = append(relay.env[:len(relay.env):len(relay.env)], "WEIR_DATABASE_URL="+database.String(), "WEIR_HTTP_LISTEN="+listen)
	ctx, stop := context.WithTimeout(r.t.Context(), time.Minute)
	r.t.Cleanup(stop)
	done := make(chan *result, 1)
	var log output
	go func() {
		args := []string{"run"}
		code := run(ctx, args, strings.NewReader(""), io.Discard, &log, withoutStripe(relay.env))
		done <- &result{r.t, args, code, "", log.String()}
	}()

	comesToAnswer(r.t, "GET", "http://"+listen+"/metrics", "", http.StatusOK, "weir_database_reachable 0")
	comesToAnswer(r.t, "GET", "http://"+listen+"/healthz", "", http.StatusServiceUnavailable)
	pgtest.Eventually(r.t, time.Minute, func() bool { return strings.Contains(log.String(), "weir can't reach Postgres") })
	must(between.Reopen())
	return stop, done
}
