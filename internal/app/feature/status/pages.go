package status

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
	watched []*database
}

func pages(s *web.Site, _ kit.Features) []web.Route {
	c := &site{Site: s}
	for _, d := range s.Databases {
		c.watched = append(c.watched, &database{Site: d})
	}
	return []web.Route{
		{Pattern: "/{$}", Menu: "Databases", Key: "o", Rank: 10, Template: "databases", Read: c.allDatabases,
			Scope: web.AboveAll},
		{Pattern: "/{$}", Menu: "Overview", Key: "o", Rank: 10, Template: "overview", Read: c.overview,
			Parameters: []string{"span"}},
		{Pattern: "/lanes", Menu: "Lanes", Key: "l", Rank: 40, Read: c.firstLane},
		{Pattern: "/lanes/{lane}", Menu: "Lanes", Template: "lane", Read: c.lane, Parameters: []string{"span"}},
	}
}
