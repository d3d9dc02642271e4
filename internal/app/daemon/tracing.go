package daemon

import (
	"net/http"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/otlp"
	"github.com/weir-relay/weir/tracing"
)

// startTracing sets the hooks that send spans. stop sends the last spans.
func (p *process) startTracing() (stop func(), _ error) {
	t := &p.Settings.Tracing
	headers, err := p.Settings.TracingHeaders()
	if err != nil {
		return nil, err
	}
	headers.Changed = func(_ config.Secret, err error) {
		if err != nil {
			p.Logger.Warn("the new headers for the tracing collector can't be used; the old ones stay in use", "error", err)
		}
	}
	provider, stop := otlp.Start(otlp.Config{
		URL: t.URL, Header: func() http.Header { return headers.Current().Header() },
		Service: t.Service, Version: p.Version, Sample: t.Sample, Logger: p.Logger,
	})
	p.hooks = tracing.Hooks(provider)
	return stop, nil
}
