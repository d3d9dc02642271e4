package bills

import (
	"embed"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

//go:embed templates
var templates embed.FS

// site reads the feature's pages.
type site struct {
	*web.Site
	exporting chan struct{} // is full while events are exported
}

func pages(s *web.Site, _ kit.Features) []web.Route {
	c := &site{Site: s, exporting: make(chan struct{}, 1)}
	return []web.Route{
		{Pattern: "/customer", Menu: "Customers", Key: "c", Rank: 20, Billing: true, Template: "customer", Read: c.customer,
			Parameters: customerParameters, Scope: web.Everywhere},
		{Pattern: "/customer.csv", Read: c.customerFile, Parameters: customerParameters, Scope: web.Everywhere},
		{Pattern: "/customer.json", Read: c.customerFile, Parameters: customerParameters, Scope: web.Everywhere},
		{Pattern: "/events.csv", Read: c.eventsFile, Parameters: []string{"q", "at", "meter", "lane", "all_columns"},
			Scope: web.Everywhere},
		{Pattern: "/event", Menu: "Customers", Template: "event", Read: c.event, Parameters: []string{"q"}, Scope: web.Everywhere},
		{Pattern: "/search", Menu: "Customers", Template: "customer", Read: c.search,
			Parameters: []string{"q"}, Scope: web.Everywhere},
		{Pattern: "/reconcile", Menu: "Reconcile", Key: "r", Rank: 70, Billing: true, Template: "reconcile", Read: c.reconcile,
			Parameters: []string{"lane", "customer", "meter", "from", "to", "items"},
			Badge:      func(g inspect.Glance) int64 { return g.Drifts }},
		{Pattern: "/reconcile.csv", Read: c.driftsFile,
			Parameters: []string{"lane", "customer", "meter", "from", "to"}},
		{Pattern: "/invoices", Menu: "Invoices", Key: "v", Rank: 80, Billing: true, Template: "invoices", Read: c.invoices,
			Parameters: []string{"lane", "customer", "invoice", "meter", "status", "before"}},
	}
}
