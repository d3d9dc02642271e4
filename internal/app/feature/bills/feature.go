// Package bills compares what weir has sent with the provider's sums and invoices, and settles the differences.
package bills

import "github.com/weir-relay/weir/internal/app/kit"

// Feature returns its commands and pages.
func Feature() kit.Feature {
	return kit.Feature{
		Pages:     pages,
		Templates: templates,
		Commands: kit.Commands{
			kit.Inspect: {explainCommand(), invoicesCommand()},
			kit.Act:     {reconcileCommand()},
		},
	}
}
