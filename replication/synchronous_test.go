package replication

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestNamesStandby(t *testing.T) {
	for setting, want := range map[string]bool{
		``:                          false,
		`a, b`:                      false,
		`weir`:                      false,
		`"weir/weir2"`:              false,
		`"a,*", "(*)", "x""*"`:      false,
		`*`:                         true,
		`"*"`:                       true,
		`a,*`:                       true,
		`2(a,*)`:                    true,
		`ANY 1 (*)`:                 true,
		`first 1 ("(", "*")`:        true,
		`"WEIR/weir"`:               true,
		"ANY 2 (a,\n\"weir/weir\")": true,
	} {
		if got := namesStandby(setting, "weir/weir"); got != want {
			t.Errorf("%s: got %t", setting, got)
		}
	}
	if namesStandby(`ANY 2 (a, b)`, "2") || namesStandby(`ANY 2 (a, b)`, "any") || !namesStandby(`"a""b"`, `a"b`) {
		t.Error("a keyword or a number is no name, and two quotes are one")
	}
}

// While the setting matches the stream, it polls without a slot, and says why.
func TestPollsWhileNamedAsStandby(t *testing.T) {
	r, server := setUpCluster(t, nil)
	r.config.DB = r.pool
	long := strings.Repeat("n", 63) // the server cuts off the rest
	r.config.URL += "&application_name=" + long + "more"
	set := func(names string) {
		t.Helper()
		if err := server.Set(t.Context(), "synchronous_standby_names", names); err != nil {
			t.Fatal(err)
		}
	}
	set("*")
	r.start()
	for _, names := range []string{"*", "ANY 1 (a, *)", `FIRST 1 (a, "` + strings.ToUpper(long) + `")`} {
		set(names)
		r.eventually(func() error {
			s := r.stream.Status()
			if s.Mode != Polling || !strings.Contains(s.Reason, "'"+names+"'") || r.slot().Exists {
				return fmt.Errorf("with %s: %+v", names, s)
			}
			return nil
		})
		if tried, err := Rehearse(t.Context(), r.config); err != nil || tried.Standby == nil {
			t.Errorf("a rehearsal with %s: %+v, %v", names, tried, err)
		}
		set("a, b")
		r.streaming()
	}
}

// Even a stream that hasn't noticed the setting is no standby, and commits pass by the real one.
func TestNoCommitWaitsForTheStream(t *testing.T) {
	r, server := setUpCluster(t, nil)
	r.start().streaming()  // without Config.DB it never looks
	r.positions.keep(true) // and it confirms nothing more
	standby, err := server.Standby(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = standby.Stop() })
	if err := server.Set(t.Context(), "synchronous_standby_names", "*"); err != nil {
		t.Fatal(err)
	}
	r.eventually(func() error {
		var states string
		err := r.pool.QueryRow(t.Context(), `
SELECT string_agg(application_name || ' ' || sync_state, ', ' ORDER BY application_name) FROM pg_stat_replication`).Scan(&states)
		if err == nil && states != "walreceiver sync, weir/weir async" {
			err = fmt.Errorf("the server has %s", states)
		}
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for i := range 20 {
		if _, err := r.pool.Exec(ctx, insertSQL, "stripe", fmt.Sprint(i), 1); err != nil {
			t.Fatal(err)
		}
	}
}
