package items

import (
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/web"
)

// site reads the feature's pages.
type site struct {
	*web.Site
	features kit.Features
}
