package console

import (
	"fmt"
	"net/http"
)

func (c *Console) servePage(w http.ResponseWriter, r *http.Request, page route) {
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

// redirect leads to a page. See queryOf for pairs.
func (c *Console) redirect(w http.ResponseWriter, r *http.Request, path string, pairs ...any) {
	http.Redirect(w, r, c.link(path, pairs...), http.StatusSeeOther)
}
