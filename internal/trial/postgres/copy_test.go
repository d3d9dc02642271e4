package postgres

import (
	"context"
	"testing"
)

// copied returns a copy that the test stops.
func copied(t *testing.T) func(c *Cluster, err error) *Cluster {
	return func(c *Cluster, err error) *Cluster {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Stop() })
		return c
	}
}

func TestCopiesHoldTheDataAndTakeWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	c := start(t, Options{})
	execute(t, c, "CREATE TABLE copied AS SELECT 'yes' AS answer")
	if _, err := c.Clone(t.Context(), nil); err == nil {
		t.Error("cloned a running server")
	}
	for name, make := range map[string]func(ctx context.Context) (*Cluster, error){
		"backup": func(ctx context.Context) (*Cluster, error) { return c.Restore(ctx, nil) },
		"restore": func(ctx context.Context) (*Cluster, error) {
			return c.Restore(ctx, map[string]string{"recovery_target_name": "here"})
		},
		"clone": func(ctx context.Context) (*Cluster, error) {
			if err := c.ShutDown(); err != nil {
				return nil, err
			}
			defer c.Restart(ctx)
			return c.Clone(ctx, nil)
		},
		"upgrade": func(ctx context.Context) (*Cluster, error) {
			if !c.bin.Has("pg_upgrade") {
				t.Skip("there is no pg_upgrade beside this server")
			}
			if err := c.ShutDown(); err != nil {
				return nil, err
			}
			defer c.Restart(ctx)
			return c.Upgrade(ctx, c.bin)
		},
	} {
		t.Run(name, func(t *testing.T) {
			other := copied(t)(make(t.Context()))
			if got := query(t, other, "SELECT answer FROM copied"); got != "yes" {
				t.Errorf("want yes, got %q", got)
			}
			execute(t, other, "INSERT INTO copied VALUES ('and more')")
		})
	}
}
