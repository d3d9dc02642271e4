package metronome

import (
	"context"
	"net/http"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
)

// Check implements exporter.Checked. It tries the token by listing the billable metrics, and checks those.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	issues, err := environment.Of(e).Inspect(ctx)
	switch status := api.Status(err); {
	case status == http.StatusUnauthorized:
		return risk.Failed("correct metronome.token", "Metronome refuses the token")
	case status == http.StatusForbidden:
		return []exporter.Finding{{
			Severity: exporter.Warning, What: "the token isn't allowed to list billable metrics, so weir can't check that the token " +
				"is valid, or that the metrics match weir's events",
			Fix: "correct metronome.token, unless it is meant for ingesting only",
		}}
	case err != nil:
		return risk.Failed("check the network and metronome.url, or try again later", "%v", err)
	}
	found := []exporter.Finding{{Severity: exporter.OK, What: "Metronome accepts the token"}}
	for _, issue := range issues {
		found = append(found, issue.Finding)
	}
	return found
}
