package admin

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/machine"
)

func TestRemediesFollowTheCommands(t *testing.T) {
	for code, want := range map[string][]Remedy{
		"meter_inactive":    {{Act: "requeue"}},
		"meter_unknown":     {{Act: "replace", Field: "meter"}, {Act: "replace", Field: "timestamp"}, {Act: "requeue"}},
		"mode_mismatch":     {{Act: "requeue"}, {Act: "replace", Field: FieldMode}},
		"payload_invalid":   {{Act: "replace", Field: FieldPayload}, {Act: "abandon"}},
		"dimension_limit":   {{Act: "replace", Field: FieldPayload, Preset: `{"dimensions":null}`}, {Act: "requeue"}},
		"timestamp_invalid": {{Act: "replace", Field: "timestamp"}, {Act: "abandon"}},
	} {
		if got := ReasonFor(machine.Quarantined, code).Remedies(); !slices.Equal(got, want) {
			t.Errorf("%s: got %+v, want %+v", code, got, want)
		}
	}
}

// A button would drop a flag that a remedy doesn't know, and so do something else than its command.
func TestEachAdvisedCommandHasARemedy(t *testing.T) {
	for _, code := range Codes() {
		for _, state := range []machine.State{machine.Quarantined, machine.Rejected, machine.Uncertain} {
			for _, a := range ReasonFor(state, code).ForFate(Delivered).answers {
				m := a.remedy()
				_, err := ActionNamed(m.Act, m.As)
				if err != nil || (a.flags == "") != (m.As+m.Field == "") || strings.Count(a.flags, "--") > 1 {
					t.Errorf("%s, %s: %+v has the remedy %+v (%v)", code, state, a, m, err)
				}
			}
		}
	}
}
