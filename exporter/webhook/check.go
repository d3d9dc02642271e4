package webhook

import (
	"context"
	"net/http"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/risk"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// tolerance is how far the clocks of sender and receiver may differ before receivers refuse signatures.
const tolerance = 5 * time.Minute

// Check implements exporter.Checked. It makes a HEAD request, which changes nothing at the receiver, and to which nearly any
// response is good: most receivers only know POST. Only 502, 503 and 504 say that the receiver itself is missing, and a
// redirect that it is elsewhere.
func (e *Exporter) Check(ctx context.Context) []exporter.Finding {
	ctx, cancel := context.WithTimeout(ctx, e.settings.Timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodHead, e.settings.URL, nil)
	if err != nil {
		return risk.Failed("correct webhook.url", "%v", err)
	}
	response, err := e.transport.RoundTrip(r)
	if err != nil {
		return risk.Failed("check the network, webhook.url and webhook.networks",
			"the receiver can't be reached: %v", err)
	}
	response.Body.Close()
	switch response.StatusCode {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return risk.Failed("check the receiver, and any proxy in front of it",
			"the receiver is down: %s responds with %d", r.URL.Host, response.StatusCode)
	case http.StatusProxyAuthRequired:
		return risk.Failed(mendProxyLogin, "the receiver can't be reached: a proxy responds with 407")
	}
	moved := newRedirect(r.URL, response.StatusCode, response.Header)
	if isRedirect(moved.status) && moved.concernsAll() {
		return risk.Failed("if the new address is your receiver's, put it into webhook.url",
			"the receiver redirects to %s, and weir follows no redirect", sanitize.Answer(moved.target()))
	}
	date, err := http.ParseTime(response.Header.Get("Date"))
	if ahead := e.now().Sub(date).Round(time.Second); err == nil && ahead.Abs() > tolerance {
		return risk.Failed("synchronise the clocks of both machines",
			"this machine's clock and the receiver's differ by %s, so the receiver will refuse weir's signatures",
			units.Age(ahead.Abs()))
	}
	if isRedirect(moved.status) {
		return []exporter.Finding{{
			Severity: exporter.Warning,
			What:     "the receiver redirects a request without credentials to " + sanitize.Answer(moved.target()),
			Fix:      "if the receiver has moved there, correct webhook.url, since weir follows no redirect; a login page does no harm",
		}}
	}
	return []exporter.Finding{{Severity: exporter.OK, What: "the receiver responds at " + r.URL.Host}}
}
