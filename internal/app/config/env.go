package config

import (
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/delivery/provider"
)

// environment returns the WEIR_ variables that are set. An empty one counts as unset, because container tools pass missing
// variables as empty ones. Values are trimmed like secret files: Kubernetes keeps the newline that ends a Secret's file.
func environment(env []string) map[string]string {
	out := map[string]string{}
	for _, pair := range env {
		name, value, _ := strings.Cut(pair, "=")
		value = strings.TrimSpace(value)
		if strings.HasPrefix(name, prefix) && !ignored(name) && value != "" {
			out[name] = value
		}
	}
	return out
}

const (
	prefix       = "WEIR_"
	fileVariable = "WEIR_CONFIG" // the file to read
)

// ignored reports whether a WEIR_ variable isn't a setting.
func ignored(name string) bool {
	return strings.HasPrefix(name, "WEIR_TEST_") || // package pgtest
		name == "WEIR_POSTGRES_BIN" || // package postgres
		serviceLink.MatchString(name)
}

// serviceLink matches the variables that Kubernetes sets in every container for a Service called weir or weir-….
var serviceLink = regexp.MustCompile(`_SERVICE_(HOST|PORT)|_PORT(_\d+_(TCP|UDP|SCTP).*)?$`)

// variables returns the names of the variables that set a path: WEIR_ and the path in capitals. Those of a lane omit its type,
// and those of the lane stripe may also omit LANES_. Settings below meters and consumers have none, because their names may
// contain any character; nor have those of subscriptions, which only a file can name.
func variables(path string) []string {
	parts := strings.Split(path, ".")
	if strings.HasPrefix(path, "usage.meters.") || strings.HasPrefix(path, "usage.tables.") ||
		strings.HasPrefix(path, "inbox.consumers.") || parts[0] == "subscriptions" {
		return nil
	}
	if parts[0] != "lanes" {
		return []string{variable(parts...)}
	}
	lane, rest := parts[1], parts[2:]
	if len(rest) > 1 {
		rest = rest[1:]
	}
	if len(rest) > 1 {
		return nil
	}
	names := []string{variable("lanes", lane, rest[0])}
	if lane == provider.Default.Type {
		names = append(names, variable(lane, rest[0]))
	}
	return names
}

func variable(parts ...string) string { return prefix + strings.ToUpper(strings.Join(parts, "_")) }
