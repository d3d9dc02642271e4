package count

import (
	"embed"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

//go:embed sql
var sqlFiles embed.FS

var statement = store.Statements{Files: sqlFiles}.Read
