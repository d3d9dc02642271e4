package admin

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/migrations"
)

// Upgrade does what weir migrate up asks for: it applies the migrations that the database lacks, and recreates the
// publication if somebody has dropped it.
func (db *Database) Upgrade(ctx context.Context, o migrations.Options) (*Upgrade, error) {
	url := db.Settings.Database.URL.Reveal()
	before, err := migrations.Status(ctx, url)
	if err != nil {
		return nil, err
	}
	published, err := migrations.Published(ctx, db, "weir")
	if err != nil {
		return nil, err
	}
	if err := migrations.UpWith(ctx, url, o); err != nil {
		return nil, err
	}
	u := &Upgrade{Applied: []migrations.Version{}}
	for _, v := range before {
		if !v.Applied {
			v.Applied = true
			u.Applied = append(u.Applied, v)
		}
	}
	if len(u.Applied) > 0 && u.Applied[0].Number == firstRelease+1 {
		u.Notes = firstReleaseNotes
	}
	u.Publication = !published && len(u.Applied) == 0
	difference, err := migrations.Compare(ctx, db)
	if err != nil {
		return nil, err
	}
	u.Unknown = append([]int64{}, difference.Unknown...)
	lacks, err := doctor.Lacking(ctx, db)
	u.Lacks = append([]migrations.Part{}, slices.DeleteFunc(lacks, migrations.Part.Optional)...)
	return u, err
}

// firstRelease is the latest migration of release 77ac999.
const firstRelease = 2

var firstReleaseNotes = []string{
	"Rebuild Go producers that use package outbox of release 77ac999. If one of them enqueues an item again with a different payload, its whole transaction fails.",
	"Relays keep all items of this database until you set lanes.<lane>.remove.",
	"docs/upgrading.md lists what else differs from release 77ac999.",
}

// Upgrade says what Upgrade has done, and what the schema still lacks.
type Upgrade struct {
	Applied     []migrations.Version `json:"applied"`
	Lacks       []migrations.Part    `json:"lacks"`           // somebody has dropped, disabled or replaced them
	Notes       []string             `json:"notes,omitempty"` // what the operator has to do next
	Publication bool                 `json:"publication_recreated"`
	Unknown     []int64              `json:"unknown"` // migrations of a newer weir
}

// Migrations returns all migrations, oldest first, and those of a newer weir that the database has.
func (db *Database) Migrations(ctx context.Context) ([]migrations.Version, error) {
	versions, err := migrations.Status(ctx, db.Settings.Database.URL.Reveal())
	if err != nil || !slices.ContainsFunc(versions, func(v migrations.Version) bool { return v.Applied }) {
		return versions, err
	}
	difference, err := migrations.Compare(ctx, db)
	for _, n := range difference.Unknown {
		versions = append(versions, migrations.Version{Number: n, Name: "of a newer weir", Applied: true})
	}
	return versions, err
}

// Downgrade is the latest migration, which was undone, or would be.
type Downgrade struct {
	Migration *migrations.Version `json:"migration"` // nil if none is applied
	Token     string              `json:"token"`
	Undone    bool                `json:"undone"`
	Deletes   []string            `json:"deletes,omitempty"` // in a preview: the migration's tables that have rows
}

// Downgrade shows the latest migration. With the preview's token, it undoes that migration.
func (db *Database) Downgrade(ctx context.Context, token string) (*Downgrade, error) {
	url := db.Settings.Database.URL.Reveal()
	versions, err := migrations.Status(ctx, url)
	if err != nil {
		return nil, err
	}
	d := &Downgrade{Token: tokens.Of(db.here("migrate down"), versions, url)}
	for i := range versions {
		if versions[i].Applied {
			d.Migration = &versions[i]
		}
	}
	yes, err := tokens.Confirms(token, d.Token)
	if err != nil || d.Migration == nil {
		return d, err
	}
	if !yes {
		d.Deletes, err = migrations.Deletes(ctx, url, d.Migration.Number)
		return d, err
	}
	d.Undone = true
	return d, migrations.Down(ctx, url)
}
