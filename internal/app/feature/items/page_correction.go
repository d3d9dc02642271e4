package items

import (
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// correctionPage asks for the value with which weir replace corrects some items of the queue.
type correctionPage struct {
	Field     string
	Preset    string
	Example   string
	Mend      string
	Parts     []*correctedPart
	More      bool // not all items were read
	ReadOnly  bool
	FormToken string
}

// correctedPart is the items that get one value. Each meter has its own, so that two mistyped names don't become one.
type correctedPart struct {
	Meter string // "" for all items
	Items int
	Of    string // see formOf
}

// mostCorrected is how many items the page reads for their meters.
const mostCorrected = 1000

func (c *site) correction(r *http.Request) (*web.View, error) {
	query := r.URL.Query()
	p := &correctionPage{
		Field:     query.Get("field"),
		Preset:    query.Get("preset"),
		ReadOnly:  web.GlanceOf(r).ReadOnly,
		FormToken: web.UserOf(r).FormToken,
	}
	query.Del("field")
	query.Del("preset")
	f, err := c.filter(r, query)
	if err != nil {
		return nil, err
	}
	if p.Field == "" || len(f.IDs)+len(f.Reasons) == 0 {
		return nil, web.BadRequest("The address doesn't say what to correct. Open the queue, and choose the step there.")
	}
	f.Attention = true
	f.Limit = mostCorrected
	found, err := admin.List(r.Context(), c.Read, f)
	if err != nil {
		return nil, err
	}
	p.More = found.Next != 0
	p.divide(found.Items, admin.FilterValues(unpaged(f)))
	p.Example = map[string]string{
		"timestamp":        web.Now(r).UTC().Format(time.RFC3339),
		admin.FieldMode:    "live or test",
		admin.FieldPayload: `{"key": "value"}`,
	}[p.Field]
	return &web.View{Title: "Correct the " + p.Field, Data: p}, nil
}

// divide sets the page's parts. No filter selects the items without a meter, so all are one part if there is such an item.
func (p *correctionPage) divide(items []*machine.Record, selection url.Values) {
	byMeter := !slices.ContainsFunc(items, func(r *machine.Record) bool { return admin.UsageOf(r).Meter == "" })
	for _, item := range items {
		var meter string
		if byMeter {
			meter = admin.UsageOf(item).Meter
			selection.Set("meter", meter)
		}
		i := slices.IndexFunc(p.Parts, func(part *correctedPart) bool { return part.Meter == meter })
		if i < 0 {
			i = len(p.Parts)
			args := problem.Args{"items": selection.Encode(), "field": p.Field}
			p.Parts = append(p.Parts, &correctedPart{Meter: meter, Of: formOf(correctItems, args)})
		}
		p.Parts[i].Items++
		p.Mend = admin.ReasonOf(item).Mend
	}
}

// IsJSON reports whether the person writes keys of the payload, and not one value.
func (p *correctionPage) IsJSON() bool { return p.Field == admin.FieldPayload }
