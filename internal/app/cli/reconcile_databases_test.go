package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// onAccount returns a cli for a list of databases, whose lane sends to url.
func onAccount(t *testing.T, url string, entries ...string) *cli {
	c := withList(t, entries...)
	c.env = append(slices.DeleteFunc(c.env, func(v string) bool { return v == "WEIR_LANES_STRIPE_TYPE=null" }),
		"WEIR_STRIPE_URL="+url, "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_RECONCILE_GRACE=1ms")
	return c
}

func TestReconcileAndRecoverInSeveralDatabases(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu := newBilling(t, sandbox.Config{})
	us := &billing{cli: eu.cli, db: pgtest.Migrated(t), stripe: eu.stripe, hour: eu.hour, refs: 100}
	us.store = machine.NewStore(us.db.Pool(), machine.DefaultPolicy())
	url, _ := strings.CutPrefix(eu.env[len(eu.env)-4], "WEIR_STRIPE_URL=")
	c := onAccount(t, url, "eu", polled(eu.db), "us", polled(us.db))
	first, second := eu.accepted("cus_1", "80", true), us.accepted("cus_1", "40", true)
	lost := us.accepted("cus_2", "7", false)
	eu.accepted("cus_2", "9", true)

	down := onAccount(t, url, "eu", polled(eu.db), "us", stopped)
	down.run("reconcile", "--apply").wants(exitFailed, "not compared", "database us: ")
	eu.state(first, machine.Accepted)

	c.run("reconcile", "--apply").wants(exitFindings, "1 agree, 1 differ", "Confirmed 2 items", fmt.Sprintf("%d in us (accepted)", lost))
	eu.state(first, machine.Confirmed)
	us.state(second, machine.Confirmed)
	c.run("reconcile", "list").wants(exitOK, "eu:", "us:", fmt.Sprintf("item %d of database us is accepted", lost))
	c.run("reconcile", "--missing", fmt.Sprint(lost)).wants(exitUsage, "--database LABEL")
	c.yes("reconcile", "--database", "us", "--missing", fmt.Sprint(lost), "--reason", "dropped").wants(exitOK, "rejected as missing")

	eu.accepted("cus_3", "5", true)
	unsure := us.uncertain("cus_3", "5", false) // alone, us would take the other database's 5 for its own
	c.yes("recover", "--database", "us", "--reason", "by the sums").wants(exitOK)
	us.state(unsure, machine.Pending)
}

// The relay of another group reads no sums. The first database's relay clears its old items, and confirms them.
func TestTheFirstRelayComparesForAnotherGroup(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	a := newAccount(t)
	eu, us := a.volume(t), a.volume(t)
	then := time.Now().Add(-72 * time.Hour)
	eu.holds("cus_1", 2, then, time.Now())
	us.holds("cus_1", 3, then.Truncate(time.Hour).Add(time.Duration((then.Unix()+1)%3600)*time.Second), then)
	group := func(name, second string) *cli {
		c := onAccount(t, a.url, "eu", polled(eu.db)+", group: eu", "us", second+", group: us")
		c.env = append(c.env, "WEIR_RELAY_GROUP="+name, "WEIR_RECONCILE_INTERVAL=200ms", "WEIR_RECONCILE_REQUESTS_PER_HOUR=1000000")
		return c
	}
	group("us", polled(us.db)).relay()
	us.has(map[string]int{"pending awaiting_sums": 3})

	cut := group("eu", stopped)
	stop := cut.relay()
	eu.has(map[string]int{"accepted": 2})
	pgtest.Eventually(t, time.Minute, func() error {
		if out := cut.run("status", "--database", "eu").stdout; !strings.Contains(out, "not compared") || !strings.Contains(out, "database us") {
			return fmt.Errorf("status says %s", out)
		}
		return nil
	})
	if stop(); len(a.asked()) > 0 {
		t.Errorf("asked about %v", a.asked())
	}

	group("eu", polled(us.db)).relay()
	eu.has(map[string]int{"confirmed": 2})
	us.has(map[string]int{"confirmed": 3})
	a.wantBilled(t, 5)
}
