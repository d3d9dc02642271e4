//go:build linux

// Package patroni runs weir on clusters of Patroni, behind HAProxy, as docs/operate/failover.md and examples/patroni
// set them up. It has only tests.
package patroni

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// documented returns the block of the pages on Patroni that begins with a word.
func documented(t *testing.T, word string) string {
	additions, err := os.ReadFile("../../../examples/patroni/README.md")
	check(t, err)
	manual, err := os.ReadFile("../../../docs/operate/failover.md")
	check(t, err)
	page := append(additions, manual...) // the first match counts, and the manual has another SELECT
	found := regexp.MustCompile("(?s)```\\w+(\n *)(" + word + "[^`]*)```").FindSubmatch(page)
	if found == nil {
		t.Fatalf("no block of the pages on Patroni begins with %s", word)
	}
	return strings.ReplaceAll(string(found[2]), string(found[1]), "\n")
}

// pace is how often a condition is polled: seldom enough to leave the machine to the servers.
const pace = 250 * time.Millisecond

// await polls until condition returns nil.
func await(t *testing.T, what string, condition func() error) {
	t.Helper()
	within(t, 5*time.Minute, what, condition)
}

// within is await with a limit. Only the pauses count, so the limit grows on a machine that is slow to answer.
func within(t *testing.T, limit time.Duration, what string, condition func() error) {
	t.Helper()
	began := time.Now()
	for left := limit; ; left -= pace {
		err := condition()
		if err == nil {
			t.Logf("%s, after %.1f s", what, time.Since(began).Seconds())
			return
		}
		if left <= 0 {
			t.Fatalf("wait %v until %s: %v", limit, what, err)
		}
		check(t, wait.For(t.Context(), pace))
	}
}

// brief limits one request.
func brief(t *testing.T) (context.Context, context.CancelFunc) {
	return context.WithTimeout(t.Context(), 20*time.Second)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
