package redact

import (
	"maps"
	"slices"
)

// keptVersions is how many secrets of one file stay known at least.
const keptVersions = 32

// AddVersion is Add for the secret that a file has now. Much older ones of that file are forgotten: a token that changes
// every few minutes would otherwise take megabytes a day, and slow down every log line.
func (s *Secrets) AddVersion(file, secret string) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.versions == nil {
		s.versions = map[string][]string{}
	}
	versions := slices.DeleteFunc(s.versions[file], func(known string) bool { return known == secret })
	versions = append(versions, secret)
	if len(versions) < 2*keptVersions {
		s.versions[file] = versions
		s.learn(secret)
		return
	}
	s.versions[file] = slices.Clone(versions[keptVersions:])
	s.forms = nil
	s.parts = nil
	s.learn(slices.Collect(maps.Keys(s.lasting))...)
	for _, kept := range s.versions {
		s.learn(slices.Clip(kept)...)
	}
}
