package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/delivery/home"
)

// home checks whether the database is the original or a copy.
func (d *Doctor) home(ctx context.Context) {
	const check = "home"
	found, err := admin.Looker(d.Config, d.Database.Logger, d.db).Look(ctx)
	switch {
	case d.failed(check, err):
	case !found.Kind.Goes():
		d.add(check, Fail, "run weir adopt, which says more", "this database %s: relays send nothing from it", found.Kind)
	case found.Kind != home.Same:
		d.add(check, Note, "", "this database %s; the next relay adopts it", found.Kind)
	default:
		d.ok(check, "this database %s", found.Kind)
	}
}
