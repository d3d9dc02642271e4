package cli

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

const everydayPage = "/docs/guide/6-fixing.md"

// longAnswer has its reason far behind what last_error keeps.
var longAnswer = strings.Repeat("the request was not handled; ", 25) + "the warehouse is closed"

// comeBackLater makes the item and its lane wait for longer than any test.
func comeBackLater(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Retry-After", "3000")
	http.Error(w, longAnswer, http.StatusServiceUnavailable)
}

var billingWords = regexp.MustCompile(`(?i)bill|invoice|Stripe|\bmeter\b|provider`)

// receives waits until exactly these messages have arrived since its last call, and their outcomes are saved.
func (s *orderShop) receives(subjects ...string) {
	s.t.Helper()
	pgtest.Eventually(s.t, time.Minute, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.Equal(s.got, subjects) {
			return fmt.Errorf("the receiver has %v, want %v", s.got, subjects)
		}
		s.got = nil
		return nil
	})
	awaitTrue(s.t, s.db, `SELECT WHERE NOT EXISTS (SELECT FROM weir.deliveries WHERE state = 'leased')`)
}

// failsOnce commits a message whose first attempt a running relay loses to comeBackLater.
func (s *orderShop) failsOnce(subject string) {
	s.t.Helper()
	s.refuseWith(comeBackLater)
	s.commit(subject)
	awaitTrue(s.t, s.db, `SELECT FROM weir.deliveries WHERE state = 'pending' AND last_error IS NOT NULL`)
	s.refuseWith(nil)
}

// follows runs a line, and then the command that its preview prints.
func (s *orderShop) follows(line string, says ...string) {
	s.t.Helper()
	preview := s.run(strings.Fields(line)[1:]...).wants(exitOK).stdout
	offered := pastable(preview)
	if len(offered) != 1 {
		s.t.Fatalf("%s: want one command in\n%s", line, preview)
	}
	yes := strings.Fields(strings.Replace(offered[0], "'…'", "maintenance --actor ann", 1))
	said := preview + s.run(yes[1:]...).wants(exitOK, says...).stdout
	if word := billingWords.FindString(said); word != "" {
		s.t.Errorf("%s says %q:\n%s", line, word, said)
	}
}

// The page's commands do what it says, beside two relays.
func TestEverydayPage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	commands := func(heading string) []string { return pastable(blocks(t, repository+everydayPage, heading)[0].text) }
	s := newOrderShop(t, machine.PerKey)
	look := func(line string) *result { return s.run(strings.Fields(line)[1:]...) }
	s.db.Exec(t, `SELECT setval(pg_get_serial_sequence('weir.outbox', 'id'), 4710)`)
	stopFirst := s.relay()

	all := []string{"order-17/placed", "order-17/paid", "order-17/packed"}
	for i, retry := range commands("## Retry now") {
		s.failsOnce(all[i])
		if i == 0 {
			look(pastable(blocks(t, repository+everydayPage, "## Find an event")[1].text)[0]).wants(exitOK, longAnswer, "weir retry 4711")
		}
		s.follows(retry, "ann retried 1 item")
		s.receives(all[i])
	}
	for _, find := range commands("## Find an event") {
		look(find).wants(exitOK, "4712  accepted", "order.paid", "KEY")
	}

	s.relay()
	maintenance := commands("## Pause for maintenance")
	s.follows(maintenance[0], "paused by ann", "0 in flight")
	for i := range 40 {
		all = append(all, fmt.Sprint("order-17/scan", i))
		s.commit(all[len(all)-1])
		if i == 20 {
			stopFirst()
			s.relay()
		}
	}
	s.run("run", "--once").wants(exitOK, "lane paused by a person")
	look(maintenance[1]).wants(exitOK, "ann", "maintenance", "weir resume events")
	s.receives()
	awaitTrue(t, s.db, `SELECT FROM weir.deliveries WHERE from_state IS NULL HAVING count(*) = 40`)
	s.follows(maintenance[2], "is resumed")
	s.receives(all[3:]...)

	replays := commands("## Replay the last hour")
	s.follows(replays[0], "ann replayed 43 items")
	s.receives(all...)
	s.follows(replays[1], "ann replayed 1 item")
	s.receives("order-17/paid", all[len(all)-1])
}

func TestPauseAndResume(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.commit("a/paid")
	s.run("hold", "--lane", "events").wants(exitOK, "weir pause events")
	s.run("pause").wants(exitUsage, "name one lane")
	s.run("pause", "event").wants(exitUsage, `the lane "event"`, "events")
	s.run("resume", "events").wants(exitOK, "Nothing to do", "weir retry --lane events")
	s.follows("weir pause --lane events", "paused by ann", "1 item waiting")
	s.run("pause", "events").wants(exitOK, "(maintenance)", "Nothing to do")
	s.run("show", "1").wants(exitOK, "paused by ann", "weir resume events")
	s.run("retry", "1").wants(exitOK, "must wait: the lane is paused by ann")
	s.follows("weir retry 1")
	s.deliver("a/shipped")
	s.receives()

	// A preview can't end a later pause than it has shown.
	token := tokenIn(s.run("resume", "events").stdout)
	s.follows("weir resume events")
	s.follows("weir pause events")
	s.run("resume", "events", "--yes", "--token", token, "--reason", "late").wants(exitFailed, "nothing was done")
	s.follows("weir resume events")
	s.deliver()
	s.receives("a/paid", "a/shipped")
	s.run("operations").wants(exitOK, "pause", "resume", "lane events", "ann")
}

// A retry takes the failed item although it has failed again since the preview, and leaves the backlog alone.
func TestRetryOutlastsAnotherFailure(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.commit("a/paid", "a/shipped")
	const fail = `
UPDATE weir.deliveries
   SET from_state = state, lease_token = lease_token + 1, last_error = 'http_500: no', next_attempt_at = now() + interval '1 hour'
 WHERE id = 1`
	s.db.Exec(t, fail)
	s.run("retry", "events").wants(exitUsage, "--lane events")
	s.run("retry", "--lane", "event").wants(exitUsage, `the lane "event"`)
	token := tokenIn(s.run("retry", "--key", "a").wants(exitOK, "Would retry 1 item").stdout)
	s.db.Exec(t, fail)
	s.run("retry", "--yes", token, "--reason", "fixed").wants(exitOK, "retried 1 item")
	s.deliver()
	s.receives("a/paid", "a/shipped")
	s.run("retry", "1").wants(exitFindings, "weir replay 1")
}

func TestReplay(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.commit("a/placed")
	between := time.Now().Format(time.RFC3339Nano)
	s.deliver("a/paid", "a/shipped")
	s.receives("a/placed", "a/paid", "a/shipped")

	s.run("replay", "--since", between).wants(exitOK, "Would replay 2 items", "also delivered 1 message")
	s.run("replay", "--until", between).wants(exitOK, "1 item would arrive after 2 later items")
	s.run("replay", "--since", "1h", "--until", "2h").wants(exitUsage, "must be before")
	s.run("replay", "--since", "noon").wants(exitUsage, "such as 90m")
	s.run("list", "--until", "1h").wants(exitOK, "No items match")
	for range 2 { // the second doesn't repeat the copies of the first
		s.keepsOrder("replay", "--since", "1h")
		s.follows("weir replay --since 1h", "replayed 3 items")
		s.deliver()
		s.receives("a/placed", "a/paid", "a/shipped")
	}
	s.run("show", "1").wants(exitOK, "Accepted by the destination", "replayed as item 4", "replayed as item 7")
	s.run("show", "4").wants(exitOK, "replays item 1", "a/placed~1~1")
}

func TestReplayRefusesUsage(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	id := arg(stage(t, db, "billed", machine.Accepted))
	c.run("replay", "--lane", "stripe").wants(exitUsage, "would bill twice")
	c.run("replay", "--since", "1h").wants(exitUsage, "would bill twice")
	c.run("replay", id).wants(exitFindings, "would bill twice", "all of these items are left out")

	s := newOrderShop(t, machine.BestEffort)
	s.db.Exec(t, enqueueFor, "acme", "events")
	s.deliver()
	s.run("replay", "--lane", "events").wants(exitFindings, "it is usage", "all of these items are left out")
}

// A replay of several transactions keeps the order, and needs no more than an operator's privileges.
func TestLargeReplayAsOperator(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	var all []string
	for i := range 2*action.Portion + 1 {
		all = append(all, fmt.Sprint("a/scan", i))
	}
	s.deliver(all...)
	s.receives(all...)

	role := s.db.Name() + "_operator"
	s.db.Exec(t, "CREATE ROLE "+role)
	for _, grant := range regexp.MustCompile(`GRANT [^;]* TO weir_operator;`).FindAllString(textOf(repository+"/migrations/grants.txt"), -1) {
		s.db.Exec(t, strings.Replace(grant, "weir_operator", role, 1))
	}
	owner := s.env
	s.env = append(slices.Clip(owner), "WEIR_DATABASE_URL="+s.db.URL()+"&role="+role)
	s.run("migrate", "roles").wants(exitFailed) // it isn't the owner
	s.follows("weir pause events")
	s.follows("weir replay --lane events", "replayed 2,001 items")
	s.follows("weir retry --lane events")
	s.follows("weir resume events")
	s.env = owner
	s.deliver()
	s.receives(all...)
}

func TestPauseInSeveralDatabases(t *testing.T) {
	t.Parallel()
	c := withList(t, "down", stopped, "eu", polled(pgtest.Migrated(t)), "us", polled(pgtest.Migrated(t)))
	c.yes("pause", "stripe", "--reason", "maintenance").
		wants(exitFailed, "in database eu is paused", "in database us is paused", "in database down:")
	c.yes("resume", "stripe", "--reason", "done", "--database", "eu").wants(exitOK, "eu is resumed", "2 other databases")
	c.run("resume", "stripe").wants(exitFailed, "eu isn't paused", "us is paused")
}
