package stripe

import (
	"os"
	"strings"
	"testing"

	sdk "github.com/stripe/stripe-go/v82"
)

func TestManualNamesTheVersionOfTheAPI(t *testing.T) {
	page, err := os.ReadFile("../../docs/destinations/stripe.md")
	if err != nil || !strings.Contains(string(page), sdk.APIVersion) {
		t.Errorf("docs/destinations/stripe.md must name %s: %v", sdk.APIVersion, err)
	}
}
