package config

import (
	"testing"

	"github.com/weir-relay/weir/internal/billing/settle"
)

func TestDefaultChoiceCoversTheCausesWithoutASetting(t *testing.T) {
	for _, tt := range []struct {
		settings Unbilled
		cause    settle.Cause
		want     string
	}{
		{Unbilled{}, settle.Late, ""},
		{Unbilled{Default: "waive up to 500"}, settle.Late, "waive up to 500"},
		{Unbilled{Default: "waive up to 500"}, settle.Voided, "waive up to 500"},
		{Unbilled{Default: "waive up to 500"}, settle.Drafted, ""}, // a draft has no price yet
		{Unbilled{Default: "waive"}, settle.Drafted, "waive"},
		{Unbilled{Default: "waive", Unprorated: "carry"}, settle.Unprorated, "carry"},
		{Unbilled{Default: "waive", Unprorated: "carry"}, settle.Uninvoiced, "waive"},
		{Unbilled{Default: "waive", Late: "ask"}, settle.Late, "ask"},
	} {
		if got := tt.settings.For(tt.cause); got != tt.want {
			t.Errorf("%+v gives %q for %s, want %q", tt.settings, got, tt.cause, tt.want)
		}
	}
}
