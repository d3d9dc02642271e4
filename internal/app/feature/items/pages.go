package items

import (
	"embed"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/web"
)

//go:embed templates
var templates embed.FS

func pages(s *web.Site, features kit.Features) []web.Route {
	c := &site{Site: s, features: features}
	anyFilter := []string{"*"} // admin.ParseFilter checks them: it knows those of weir list
	actParameters := []string{"actor", "item", "before"}
	return []web.Route{
		{Pattern: "/queue", Menu: "Queue", Key: "q", Rank: 30, Template: "queue", Read: c.queue, Parameters: anyFilter, Badge: s.Needy},
		{Pattern: "/queue.csv", Read: c.queueFile, Parameters: anyFilter},
		{Pattern: "/queue.ndjson", Read: c.queueFile, Parameters: anyFilter},
		{Pattern: "/correction", Menu: "Queue", Template: "correction", Read: c.correction, Parameters: anyFilter},
		{Pattern: "/controls", Menu: "Controls", Key: "p", Rank: 45, Template: "controls", Read: c.controls, Parameters: replayFields},
		{Pattern: "/decisions", Post: c.decide, Read: c.backToButton, Parameters: []string{"from"}},
		{Pattern: "/decisions/{name}", Template: "decision", Read: c.decision, Parameters: []string{"from"}},
		{Pattern: "/previews", Post: c.askForPreview, Read: c.backToButton, Parameters: []string{"from"}},
		{Pattern: "/previewing/{name}", Menu: "Queue", Template: "previewing", Read: c.previewing},
		{Pattern: "/previews/{token}", Read: c.preview, Post: c.confirm, Role: web.RoleOperate, Parameters: []string{"refused"}},
		{Pattern: "/previews/{token}/stop", Post: c.stopAct, Role: web.RoleOperate},
		{Pattern: "/previews/{token}/customers.csv", Read: c.previewFile},
		{Pattern: "/items", Menu: "Find", Key: "i", Rank: 50, Template: "find", Read: c.findEverywhere,
			Parameters: []string{"q"}, Scope: web.AboveAll},
		{Pattern: "/items", Menu: "Items", Key: "i", Rank: 50, Template: "items", Read: c.items,
			Parameters: []string{"q", "meter", "hour", "state", "lane", "tenant", "operation", "preview", "before",
				"subject", "payload", "key", "kind", "since", "until"}},
		{Pattern: "/items.csv", Read: c.itemsFile, Parameters: []string{"id"}},
		{Pattern: "/items.ndjson", Read: c.itemsFile, Parameters: []string{"id"}},
		{Pattern: "/items/{id}", Menu: "Items", Template: "item", Read: c.item},
		{Pattern: "/items/{id}/rows", Menu: "Items", Template: "rows", Read: c.usageOfItem},
		{Pattern: "/operations", Menu: "Record", Key: "w", Rank: 90, Template: "operations", Read: c.operations,
			Parameters: actParameters},
		{Pattern: "/operations.csv", Read: c.operationsFile, Parameters: actParameters},
		{Pattern: "/operations.ndjson", Read: c.operationsFile, Parameters: actParameters},
		{Pattern: "/operations/{n}", Menu: "Record", Template: "operation", Read: c.operation,
			Parameters: []string{"again"}},
	}
}
