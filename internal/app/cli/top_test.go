package cli

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/feature/status"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The relay has no more than the documented grants.
func TestTopFollowsARelay(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newSite(t, documentedGrants(t, repository+"/docs/operate/roles.md"), func(s *site) string { return s.db.Name() })
	s.run("top", "--interval", "0").wants(exitUsage, "--interval")
	s.run("top").wants(exitOK, "No relay runs", "lost –")

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	screen, ended, env := &output{}, make(chan int, 1), s.env
	go func() {
		ended <- run(ctx, []string{"top", "--watch", "--interval", "200ms"}, strings.NewReader(""), screen, io.Discard, env)
	}()
	shows := func(pattern string) {
		t.Helper()
		from := len(screen.String())
		pgtest.Eventually(t, 3*time.Minute, func() error {
			if text := screen.String()[from:]; !regexp.MustCompile(pattern).MatchString(text) {
				return fmt.Errorf("want %s in:\n%s\n%s", pattern, text[max(0, len(text)-1500):], s.said.String())
			}
			return nil
		})
	}
	s.start()
	shows(`(?s)Usage flows\. Nothing needs you\.\nNo item is lost or billed twice\..*leads: reads the WAL`)
	s.enqueue("a")
	shows(`stripe( +[\d.]+){2}( +[\d.]+(ms|–\d+s)){2} +0 `)
	s.sql(`INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload) VALUES ('t', 'b', 'apac', 'test', '1', '{}')`)
	shows("(?s)1 item is addressed to lane `apac`.*weir list --lane apac")
	s.run("abandon", "--lane", "apac").wants(exitOK, "only with --state pending")
	s.run("abandon", "--lane", "apac", "--state", "pending").wants(exitOK, "Would abandon 1 item")
	s.run("top", "--json").wants(exitOK, `"not_billed": 1`, `"code": "unserved.`)

	// Without its tables, top says so and the relay delivers.
	s.sql(`ALTER TABLE weir.reports RENAME TO away`)
	shows("can't read its status")
	s.enqueue("c")
	pgtest.Eventually(t, 3*time.Minute, func() (sent bool) {
		err := s.db.Pool().QueryRow(ctx, `SELECT state = 'accepted' FROM weir.items WHERE subject_ref = 'c'`).Scan(&sent)
		return err == nil && sent && strings.Contains(s.said.String(), "figures aren't recorded")
	})
	s.sql(`ALTER TABLE weir.away RENAME TO reports`)
	shows("leads: reads the WAL")
	if interrupt(); <-ended != exitOK {
		t.Error("an interrupt is how top ends: want exit code 0")
	}
}

func TestTopFitsTheScreen(t *testing.T) {
	const text = "title\n0123456789\n01234567890\nlast\n"
	for height, want := range map[int]string{0: text, 7: text, 5: "title\n0123456789\n… weir top --watch=false shows all\n"} {
		if got := status.FitScreen(text, 10, height); got != want {
			t.Errorf("in %d lines: got %q, want %q", height, got, want)
		}
	}
}

func TestTopsWords(t *testing.T) {
	now := time.Unix(1e9, 0)
	for want, got := range map[string]string{
		"Act now.":               status.DeadlineOf(problem.Case{By: new(now.AddDate(0, 0, 29))}.As(problem.Page), now),
		"connect: EOF":           kit.ErrorLine(fmt.Errorf("connect:\n\t%w", io.EOF)),
		"closed 1h ago":          status.DeadlineOf(problem.Case{By: new(now.Add(-time.Hour))}, now),
		"earlier billing period": status.DeadlineOf(problem.Case{Code: "reason.items", By: new(now.Add(time.Hour))}, now),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in %q", want, got)
		}
	}
}
