// Package licences holds the licences of weir and of the modules that it is linked with. Every copy of weir has to
// contain them.
package licences

import _ "embed"

// Text contains every licence, each below the modules that it applies to. make licences writes it.
//
//go:embed licences.txt
var Text string
