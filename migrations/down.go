package migrations

import (
	"context"
	"errors"
	"io/fs"
	"regexp"
	"strings"

	"github.com/pressly/goose/v3"
)

// Down reverts the newest migration of the database at url. The data of its tables is lost.
func Down(ctx context.Context, url string) error {
	return with(ctx, url, Options{}.withDefaults(), func(s session) error {
		if ever, err := migrated(ctx, s); !ever {
			return err
		}
		var known string
		if err := s.QueryRow(ctx, objectsSQL).Scan(&known); err != nil {
			return err
		}
		_, err := s.goose.Down(ctx)
		if errors.Is(err, goose.ErrNoNextVersion) {
			return nil
		}
		if err != nil {
			return err
		}
		return undefault(ctx, s, known) // reverting may create objects again
	})
}

var dropsTables = regexp.MustCompile(`(?m)^DROP TABLE (?:IF EXISTS )?(weir\.[^;]+);`)

// Deletes returns the tables with rows that reverting a migration would drop.
func Deletes(ctx context.Context, url string, number int64) (filled []string, err error) {
	err = with(ctx, url, nil, func(s session) error {
		for _, file := range s.goose.ListSources() {
			if file.Version != number {
				continue
			}
			text, err := fs.ReadFile(history(), file.Path)
			if err != nil {
				return err
			}
			_, down, _ := strings.Cut(string(text), "-- +goose Down")
			for _, drop := range dropsTables.FindAllStringSubmatch(down, -1) {
				for table := range strings.SplitSeq(drop[1], ", ") {
					var has bool
					if err = s.QueryRow(ctx, `SELECT pg_catalog.to_regclass($1) IS NOT NULL`, table).Scan(&has); err == nil && has {
						err = s.QueryRow(ctx, `SELECT EXISTS (SELECT FROM `+table+`)`).Scan(&has)
					}
					if err != nil {
						return err
					}
					if has {
						filled = append(filled, table)
					}
				}
			}
		}
		return nil
	})
	return filled, err
}
