package config

import _ "embed"

// Reference returns the table of all settings in Markdown.
func Reference() string { return reference }

// reference is generated from the structs' comments.
//
//go:generate go test -run TestReference -update .
//go:embed reference.md
var reference string
