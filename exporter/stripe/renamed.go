//lint:file-ignore SA1019 this file implements deprecated names

package stripe

import (
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/payload"
)

// currentMapping moves the values of deprecated fields to their successors. It doesn't change the caller's mapping.
func currentMapping(m payload.Mapping) payload.Mapping {
	m.AcceptedVersions, m.Accepts = append(slices.Clip(m.AcceptedVersions), m.Accepts...), nil
	m.Features = maps.Clone(m.Features)
	for name, f := range m.Features {
		if !f.Since.IsZero() {
			f.Cutover = f.Since
			m.Features[name] = f
		}
	}
	return m
}
