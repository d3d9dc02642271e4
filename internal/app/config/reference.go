package config

import _ "embed"

// Reference returns the table of all settings in Markdown.
func Reference() string { return reference }

// reference is generated from the structs' comments, together with the manual's page, which go:embed can't reach.
//
//go:generate go test -run TestReference -update .
//go:embed reference.txt
var reference string
