package cli

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/machine"
)

func badDeploy(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }

// endWaits makes the items due that wait for their next attempt.
func (s *orderShop) endWaits() {
	s.db.Exec(s.t, `UPDATE weir.deliveries SET from_state = state, next_attempt_at = now() WHERE state = 'pending'`)
}

func (s *orderShop) hasTaken(subjects ...string) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.got, subjects) {
		s.t.Errorf("the receiver has taken %v, want %v", s.got, subjects)
	}
}

// obey previews a command, and confirms it as the preview says.
func (s *orderShop) obey(args []string) {
	s.t.Helper()
	preview := s.run(args...).wants(exitOK).stdout
	yes := []string{args[0], "--yes", "--token", tokenIn(preview), "--reason", "advised"}
	if strings.Contains(preview, "Add --may-arrive-twice") {
		yes = append(yes, "--may-arrive-twice")
	}
	s.run(yes...).wants(exitOK)
}

func TestBadDeployKeepsTheOrder(t *testing.T) {
	t.Parallel()
	for _, order := range []machine.Order{machine.PerKey, machine.PerSource, machine.StopTheLine} {
		s := newOrderShop(t, order)
		s.refuseWith(badDeploy)
		s.deliver("a/paid", "a/packed")
		s.endWaits()
		s.deliver()
		s.refuseWith(nil)
		s.deliver("a/shipped")
		s.endWaits()
		s.deliver()
		s.hasTaken("a/paid", "a/packed", "a/shipped")
		s.run("queue").wants(exitOK, "No item needs you")
	}
}

func TestRefusedItemReleasesItsKeyInTheEnd(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.env = append(s.env, "WEIR_POLICY_MAX_ATTEMPTS=2")
	s.refuseWith(badDeploy)
	s.deliver("a/paid", "b/paid")
	s.endWaits()
	s.deliver()
	s.refuseWith(nil)
	s.deliver("a/shipped")
	s.hasTaken("a/shipped")

	for _, command := range [][]string{{"status"}, {"doctor", "--offline"}} {
		said := s.run(command...).stdout
		if !strings.Contains(strings.Join(strings.Fields(said), " "), "have overtaken 1 item") || strings.Contains(said, "--as pending") {
			t.Errorf("weir %s advises sending the overtaken item, or doesn't name it:\n%s", command[0], said)
		}
	}
	s.run("show", "1").wants(exitOK, "OUT OF ORDER")
	s.run("recover", "1", "--as", "pending", "--yes", "--reason", "fixed").wants(exitUsage, "needs --token")
	s.run("recover", "1", "--as", "pending").wants(exitOK, "OUT OF ORDER")

	// Obey weir queue, for a receiver that keeps each key's latest message.
	s.run("queue").wants(exitOK, "have overtaken 1 item")
	for range 3 {
		for line := range strings.Lines(s.run("queue").stdout) {
			command, why, _ := strings.Cut(line, "#")
			if args, ok := strings.CutPrefix(strings.TrimSpace(command), "weir "); ok && !strings.Contains(why, "every message") {
				s.obey(strings.Fields(args))
			}
		}
		s.deliver()
	}
	s.hasTaken("a/shipped", "b/paid")
	s.run("queue").wants(exitOK, "No item needs you")
}
