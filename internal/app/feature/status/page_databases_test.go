package status

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

func TestDatabaseWithOnlyAYoungWaitNeedsNobodyYet(t *testing.T) {
	wait := problem.Case{Severity: problem.Warning, UrgentAt: new(time.Now().Add(time.Minute))}
	decision := problem.Case{Severity: problem.Warning}
	for name, tt := range map[string]struct {
		needs []problem.Case
		want  int
	}{
		"a wait":                {needs: []problem.Case{wait}, want: 0},
		"a decision":            {needs: []problem.Case{decision}, want: 1},
		"a wait and a decision": {needs: []problem.Case{wait, decision}, want: 1},
	} {
		p := databasesPage{Rows: []*summary{{Overview: &admin.Overview{Flow: &admin.Flow{}, Needs: tt.needs}}}}
		p.add()
		if p.Needy != tt.want {
			t.Errorf("%s: %d databases need a person, want %d", name, p.Needy, tt.want)
		}
	}
}
