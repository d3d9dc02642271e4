package report

import (
	"embed"

	"github.com/weir-relay/weir/internal/engine/count/internal/store"
)

//go:embed sql
var sqlFiles embed.FS

var statement = store.Statements{Files: sqlFiles}.Read
