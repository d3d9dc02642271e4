package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeyThatBelongsFurtherDown(t *testing.T) {
	_, inFile := load(t, "lanes: {stripe: {type: stripe, rate: 5}}")
	_, inFlag := Load(Sources{Types: types, Flags: []Flag{{Name: "--set", Path: "lanes.stripe.rate", Value: "5"}}})
	for _, err := range []error{inFile, inFlag} {
		if !strings.HasSuffix(fmt.Sprint(err), "did you mean lanes.stripe.stripe.rate?") {
			t.Errorf("got %v", err)
		}
	}
}
