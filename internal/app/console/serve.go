package console

import (
	"fmt"
	"net/http"

	"github.com/weir-relay/weir/internal/app/web"
)

func (c *Console) servePage(w http.ResponseWriter, r *http.Request, page web.Route) {
	f, err := c.look(r, page)
	w.Header().Set("Server-Timing", fmt.Sprintf(`db;dur=%.1f;desc="%d queries"`, f.Cost.Took().Seconds()*1000, f.Cost.Queries()))
	switch {
	case err != nil:
		c.fail(w, r, f, err)
	case f.Redirect != "":
		http.Redirect(w, r, f.Redirect, http.StatusSeeOther)
	case f.Write != nil:
		c.download(w, r, f)
	default:
		c.render(w, r, f)
	}
}

// serveDatabase passes a request on to the pages of the database that its path names.
func (c *Console) serveDatabase(w http.ResponseWriter, r *http.Request) error {
	if pages := c.below[r.PathValue("label")]; pages != nil {
		pages().ServeHTTP(w, r)
		return nil
	}
	return web.NotFound("There is no database %s: %s.", r.PathValue("label"), c.Config.Choices())
}
