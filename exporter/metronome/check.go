package metronome

import (
	"context"
	"fmt"
	"net/http"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// Check implements exporter.Checked. It tries the token by asking for a billable metric.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	r, err := e.request(ctx, http.MethodGet, "/v1/billable-metrics?limit=1", e.settings.Token.Reveal(), nil)
	if err != nil {
		return []exporter.Finding{{What: sanitize.Detail(err.Error()), Fix: "correct metronome.url"}}
	}
	response, err := e.transport.RoundTrip(r)
	if err != nil {
		return []exporter.Finding{{What: "Metronome can't be reached: " + sanitize.Detail(err.Error()), Fix: "check the network and metronome.url"}}
	}
	response.Body.Close()
	switch status := response.StatusCode; {
	case status == http.StatusUnauthorized:
		return []exporter.Finding{{What: "Metronome refuses the token", Fix: "correct metronome.token"}}
	case status == http.StatusForbidden:
		return []exporter.Finding{{
			Severity: exporter.Warning, What: "the token may not list billable metrics, so weir can't tell whether it is valid",
			Fix: "correct metronome.token, unless it is meant for ingesting only",
		}}
	case status != http.StatusOK || isPage(response.Header):
		return []exporter.Finding{{What: fmt.Sprintf("%s doesn't respond as Metronome's API does (status %d)", r.URL.Host, status), Fix: "check metronome.url, or try again later"}}
	}
	return []exporter.Finding{{Severity: exporter.OK, What: "Metronome accepts the token"}}
}
