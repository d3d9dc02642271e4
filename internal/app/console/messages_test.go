package console

import (
	"regexp"
	"testing"

	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

var billingWords = regexp.MustCompile(`(?i).{0,40}(bill|invoice|money|stripe|provider|customer|reconcile|usage|confirmed).{0,40}`)

// The console has no settings of lanes, so only the relay tells it that nothing is billed.
func TestPagesOfOnlyMessages(t *testing.T) {
	db := pgtest.Migrated(t)
	s := siteOn(t, db.URL(), "", "replication.slot="+db.Name())
	s.db = db
	p := &plant{site: s, pool: pgtest.Open(t, db.URL(), machine.SessionParameters())}
	p.relay(relay.LaneConfig{Name: "eu", Type: "webhook"})
	noBills := func() {
		t.Helper()
		for _, path := range []string{"/", "/lanes/eu"} {
			if found := billingWords.FindAllString(p.get(path).Text, -1); found != nil {
				t.Errorf("%s says %q", path, found)
			}
		}
	}
	p.commit(3, "eu", "acme", "")
	p.audit()
	p.shows("/", `Events flow\. Nothing needs you\. All events are delivered\.`, `Is everything delivered\?`)
	noBills()

	_, err := control.BeginPause(t.Context(), p.pool, "eu", machine.Operator{Actor: "dana", Reason: "new <receiver>"})
	p.ok(err)
	p.commit(2, "eu", "acme", "")
	p.shows("/", `haven't flowed for \w+: dana has paused the lane\. Nothing else needs you`, `dana paused lane eu .*: new <receiver>`)
	p.shows("/lanes/eu", `dana paused`, `weir resume eu`)
	noBills()
	if !testing.Short() {
		p.looks("/", "/lanes/eu")
	}
}
