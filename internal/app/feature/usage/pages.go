package usage

import (
	"embed"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/web"
)

//go:embed templates
var templates embed.FS

// site reads the feature's pages.
type site struct {
	*web.Site
}

func pages(s *web.Site, _ kit.Features) []web.Route {
	c := &site{Site: s}
	usageParameters := []string{"span", "from", "tenant", "dim.*"}
	return []web.Route{
		{Pattern: "/usage", Menu: "Usage", Key: "u", Rank: 60, Billing: true, Template: "usage", Read: c.usage,
			Parameters: usageParameters},
		{Pattern: "/usage/{meter}", Menu: "Usage", Template: "usage", Read: c.usage, Parameters: usageParameters},
		{Pattern: "/usage.csv", Read: c.usageFile, Parameters: []string{"span", "from"}},
	}
}
