//go:build linux

package patroni

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Through a switchover, a failover that loses commits, and the return of the failed member, Stripe bills what was sold.
func TestPatroni(t *testing.T) {
	majors := pgtest.Majors(t, postgres.MinMajor)
	for _, program := range []string{"patroni", "etcd", "haproxy"} {
		installed(t, program)
	}
	program := filepath.Join(t.TempDir(), "weir")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", program, "../../../cmd/weir").CombinedOutput(); err != nil {
		t.Fatalf("build weir: %v\n%s", err, out)
	}
	etcd := startEtcd(t)
	var clusters sync.WaitGroup // they mostly wait, and t.Parallel would run only as many as there are cores
	for name, copied := range map[string]bool{"slot_lost": false, "slot_copied": true} {
		one := majors[:1]
		if copied {
			one = majors[len(majors)-1:]
		}
		for _, bin := range effort.Pick(one, majors) {
			clusters.Go(func() {
				t.Run(fmt.Sprintf("%d_%s", bin.Major, name), func(t *testing.T) {
					newScene(startCluster(t, etcd, bin), program, copied).play()
				})
			})
		}
	}
	clusters.Wait()
}

func (s *scene) play() {
	t := s.t
	shut := s.shop.open()
	s.delivers()
	if s.copied {
		s.editConfig(documented(t, "slots:"))
	}
	s.awaitSlot(logEnd)

	s.switchOver()
	s.delivers()
	s.awaitStandby()
	s.awaitSlot(logEnd)

	s.cutOff()
	s.shop.sell()
	doomed := s.shop.ledger()
	await(t, "Stripe has usage that the standby lacks", func() error { return covers(bill(t, s.stripe), doomed) })
	sold := s.shop.sales.Load()
	s.failOver()
	s.delivers()

	var lost []int64
	check(t, s.query(s.primary, "app", fmt.Sprintf(`SELECT ARRAY(SELECT generate_series(1, %d) EXCEPT SELECT n FROM sales)`, sold), &lost))
	if len(lost) == 0 {
		t.Fatal("the failover has lost no commit")
	}
	t.Logf("the failover has lost %d of %d sales", len(lost), sold)
	s.boot(s.standby)
	shut()
	s.shop.commit(1, s.shop.sales.Load())
	s.awaitStandby()
	s.awaitSlot(slotStart)

	await(t, "the bill is right, and weir has compared it", func() error {
		return errors.Join(equal(bill(t, s.stripe), s.shop.ledger()), s.holds(s.primary, `SELECT bool_and(state = 'confirmed') FROM weir.deliveries`))
	})
	await(t, "weir's checks pass", func() error { return errors.Join(s.weir("usage", "audit"), s.weir("doctor"), s.weir("status")) })
	check(t, equal(bill(t, s.stripe), s.shop.ledger()))
	await(t, "the relays have counted the items", s.counted)
	for i, r := range s.relays {
		n, err := r.Metric(t.Context(), "weir_slot_recreations_total", "")
		check(t, err)
		t.Logf("relay %d has replaced the slot %v times", i, n)
	}
}
