package daemon

import (
	"net/http"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/otlp"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/tracing"
)

// startTracing returns the hooks that send spans, or none if tracing.url isn't set. stop sends the last spans.
func startTracing(with Config) (_ relay.Hooks, stop func(), _ error) {
	t := &with.Settings.Tracing
	if t.URL == "" {
		return relay.Hooks{}, func() {}, nil
	}
	headers, err := with.Settings.TracingHeaders()
	if err != nil {
		return relay.Hooks{}, nil, err
	}
	headers.Changed = func(_ config.Secret, err error) {
		if err != nil {
			with.Logger.Warn("the old headers for the collector stay in use", "error", err)
		}
	}
	provider, stop := otlp.Start(otlp.Config{
		URL: t.URL, Header: func() http.Header { return headers.Current().Header() },
		Service: t.Service, Version: with.Version, Sample: t.Sample, Logger: with.Logger,
	})
	return tracing.Hooks(provider), stop, nil
}
