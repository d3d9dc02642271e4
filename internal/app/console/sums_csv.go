package console

import (
	"context"
	"io"
	"math"
	"net/http"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
)

func (c *Console) usageFile(r *http.Request) (*view, error) {
	p, err := newUsagePage(r)
	if err != nil {
		return nil, err
	}
	meters, err := monitor.ReadBalances(r.Context(), c.read, p.From, p.To)
	return &view{Write: func(_ context.Context, w io.Writer) error { return admin.ExportBalances(w, p.From, p.To, meters) }}, err
}

func (c *Console) driftsFile(r *http.Request) (*view, error) {
	f, err := hourFilter(r.URL.Query())
	if err != nil {
		return nil, err
	}
	drifts, err := monitor.ReadDrifts(r.Context(), c.read, f, math.MaxInt32)
	return &view{Write: func(_ context.Context, w io.Writer) error { return admin.ExportDrifts(w, drifts) }}, err
}
