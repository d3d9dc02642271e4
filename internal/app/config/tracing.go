package config

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
)

// Tracing says where the relay sends spans.
type Tracing struct {
	// Where an OpenTelemetry collector takes traces by OTLP over HTTP, such as http://localhost:4318/v1/traces. Empty: the
	// relay records no spans.
	URL string `yaml:"url" form:"secret_path"`
	// Headers for the collector, such as its credentials. Write each on its own line, as Name: value.
	Headers Secret `yaml:"headers"`
	// File that holds the headers. Use it instead of headers. weir reads it again when it changes.
	HeadersFile string `yaml:"headers_file"`
	// Name of the relay in traces, which is the attribute service.name.
	Service string `yaml:"service"`
	// Share of delivery attempts that are traced, from 0 (none) to 1 (all). It applies only to items without a
	// traceparent. An item with one follows the sampling decision of the application that enqueued it.
	Sample float64 `yaml:"sample"`
}

func (c *Config) validateTracing(wrong *setting.Problems) {
	const at = setting.Path("tracing")
	t := &c.Tracing
	if t.URL != "" {
		u, err := url.Parse(t.URL)
		valid := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && len(u.Path) > 1
		wrong.Check(valid, at+".url", "needs http or https, a host and a path, and no password: write it like http://localhost:4318/v1/traces")
	}
	wrong.Check(t.Sample >= 0 && t.Sample <= 1, at+".sample", "%v: must be from 0 to 1", t.Sample)
	checkError(wrong, at+".headers", c.learnHeaders(t.Headers))
}

func (c *Config) warnTracing(warn warner) {
	t := &c.Tracing
	if u, err := url.Parse(t.URL); err == nil && u.Scheme == "http" && !setting.Loopback(u.Hostname()) && (t.Headers != "" || t.HeadersFile != "") {
		warn("tracing.url", "is unencrypted, so somebody in the network may read tracing.headers: use https")
	}
}

// TracingHeaders returns the headers for the collector: headers, or the contents of headers_file.
func (c *Config) TracingHeaders() (*Rotating, error) {
	return c.rotating(c.Tracing.Headers, "tracing.headers_file", c.Tracing.HeadersFile, c.learnHeaders)
}

var headerShape = regexp.MustCompile(`^[\w-]+: *([ -~]+)$`)

// learnHeaders checks headers, and keeps their values out of logs.
func (c *Config) learnHeaders(s Secret) error {
	for i, line := range s.Lines() {
		found := headerShape.FindStringSubmatch(line)
		if found == nil {
			return fmt.Errorf("line %d is not a header: write Name: value, in ASCII", i+1)
		}
		c.secrets.Add(found[1])
	}
	return nil
}

// Header returns the headers of a secret that has one on each line.
func (s Secret) Header() http.Header {
	header := http.Header{}
	for _, line := range s.Lines() {
		name, value, _ := strings.Cut(line, ":")
		header.Add(name, strings.TrimSpace(value))
	}
	return header
}
