package status

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/core/health"
)

func TestDatabaseWithOnlyAYoungWaitNeedsNobodyYet(t *testing.T) {
	wait := health.Problem{Level: health.Warn, UrgentAt: new(time.Now().Add(time.Minute))}
	decision := health.Problem{Level: health.Warn}
	for name, tt := range map[string]struct {
		needs []health.Problem
		want  int
	}{
		"a wait":                {needs: []health.Problem{wait}, want: 0},
		"a decision":            {needs: []health.Problem{decision}, want: 1},
		"a wait and a decision": {needs: []health.Problem{wait, decision}, want: 1},
	} {
		p := databasesPage{Rows: []*summary{{Overview: &admin.Overview{Flow: &admin.Flow{}, Needs: tt.needs}}}}
		p.add()
		if p.Needy != tt.want {
			t.Errorf("%s: %d databases need a person, want %d", name, p.Needy, tt.want)
		}
	}
}
