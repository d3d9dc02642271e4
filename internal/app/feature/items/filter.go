package items

import (
	"errors"
	"net/url"
	"path"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// filterFlags adds the filters that list shares with the commands that change items, and with the console.
func filterFlags(c *kit.Command, f *inspect.Filter) {
	for _, field := range admin.Fields(f) {
		if field.Flag != "" {
			c.Func(field.Flag, field.Usage, field.Add)
		}
	}
	c.Func("filter", "take the filters from this `address` of the console's queue, or from its query string", func(text string) error { return addAddress(f, text) })
	kit.Alias(&c.FlagSet, "key", "order-key") // as the columns of weir list
	kit.Alias(&c.FlagSet, "kind", "subject-kind")
	kit.Alias(&c.FlagSet, "exporter", "lane")
	kit.Alias(&c.FlagSet, "quarantine-reason", "reason-code")
}

func addAddress(f *inspect.Filter, text string) error {
	text, _, _ = strings.Cut(text, "#")
	page, query, whole := strings.Cut(text, "?")
	if !whole && strings.Contains(text, "=") {
		page, query = "", text
	}
	queue := strings.HasPrefix(path.Base(page), "queue")
	values, err := url.ParseQuery(query)
	if err != nil || len(values) == 0 && !queue {
		return errors.New("write the address of the console's queue, or a query such as 'state=quarantined&tenant=t_42'")
	}
	f.Attention = f.Attention || queue
	values.Del("n") // the size of a page selects nothing
	return admin.AddFilter(f, values)
}
