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
		d.add(check, Fail, "run weir adopt, which changes nothing, and shows how to let relays send from this database",
			"this database %s, so relays send nothing from it", found.Kind)
	case found.Kind != home.Same:
		d.add(check, Note, "", "this database %s. The next relay accepts it automatically, and sends from it", found.Kind)
	default:
		d.ok(check, "this database %s", found.Kind)
	}
}
