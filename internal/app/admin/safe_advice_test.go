package admin

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// weir can't see what a person enters elsewhere, or under a new identity. So such advice must say when not to.
func TestAdviceThatBillsSaysWhenNotTo(t *testing.T) {
	enters := regexp.MustCompile(`(?i)by hand|outside of weir|record (it|the usage|again)|enqueue (it|the)|insert corrected|a correction|refund`)
	limits := regexp.MustCompile(`(?i)unless|only (if|what)|already`)
	all := map[string]string{}
	for _, code := range Codes() {
		all[code] = ReasonFor(machine.Quarantined, code).Mend
	}
	for _, k := range problem.Catalogue() {
		if reason, held := strings.CutPrefix(k.Code, "held."); held {
			all[k.Code] = count.HeldFor(reason).Fix
		}
	}
	for code, advice := range all {
		if enters.MatchString(advice) && !limits.MatchString(advice) {
			t.Errorf("%s: whoever follows this twice bills twice: %s", code, advice)
		}
	}
}
