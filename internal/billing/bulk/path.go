package bulk

import "strings"

// A path, such as dimensions.model, names a key of an object inside the payload.

// ownDot stands in a path for a dot that is part of a key, as in the JSON {"gen_ai.model": "large"}. No valid text has it.
const ownDot = "\xff"

// withDots returns a path or key as the file has it.
func withDots(path string) string { return strings.ReplaceAll(path, ownDot, ".") }

// pathOf returns the keys that lead to a value. Dimensions are flat, and their names may have dots.
func pathOf(path string) []string {
	if name, ok := strings.CutPrefix(path, "dimensions."); ok {
		return []string{"dimensions", name}
	}
	return strings.Split(path, ".")
}

// setPath sets a value, and adds the objects above it. No path may lead through another one's value: see schema.holds.
func setPath(object map[string]any, path string, value any) {
	keys := pathOf(path)
	last := len(keys) - 1
	for _, key := range keys[:last] {
		inner, ok := object[withDots(key)].(map[string]any)
		if !ok {
			inner = map[string]any{}
			object[withDots(key)] = inner
		}
		object = inner
	}
	object[withDots(keys[last])] = value
}

// holds reports whether the key inner lies within the key outer, as payload.a.b does within payload.a.
func (s schema) holds(outer, inner string) bool {
	if len(inner) <= len(outer) || inner[len(outer)] != '.' || !strings.HasPrefix(inner, outer) {
		return false
	}
	path, below := strings.CutPrefix(outer, s.object+".")
	return outer == s.object || below && s.nests && !strings.HasPrefix(path, "dimensions.")
}

// incomplete reports whether a key's path lacks a name before or behind a dot.
func (s schema) incomplete(key string) bool {
	return s.nests && strings.Contains(key+".", "..")
}
