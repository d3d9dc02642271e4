package monitor

import (
	"context"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/migrations"
)

// nameGrants adds the missing grants to the report's failures. Only the relay can tell them: whoever reads the report
// has another role.
func (r *Recorder) nameGrants(ctx context.Context) {
	for i := range r.report.Troubles {
		t := &r.report.Troubles[i]
		if advice := r.grantAdvice(ctx, t.Error); advice != "" {
			t.Fix = advice
		}
	}
	for i := range r.report.Problems {
		p := &r.report.Problems[i]
		if advice := r.grantAdvice(ctx, p.Text+" "+p.Cause); advice != "" {
			p.Fix = advice
		}
	}
	if u := r.report.Usage; u != nil {
		if advice := r.grantAdvice(ctx, u.Error); advice != "" {
			u.Error += ". " + advice
		}
	}
}

// grantAdvice returns "" unless a missing grant explains the failure.
func (r *Recorder) grantAdvice(ctx context.Context, failure string) string {
	if pgerr.StateIn(failure) != "42501" { // insufficient_privilege
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	grants, err := migrations.LackingGrants(ctx, r.DB, failure)
	if err != nil || len(grants) == 0 { // the failure is reported as it is
		return ""
	}
	return "The relay's role lacks a grant. Run `weir migrate roles`, or as the schema's owner: `" + strings.Join(grants, "; ") + "`"
}
