package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// question is a GET request about one tenant's usage.
type question struct {
	parameters []string
	times      []string // those of the parameters that are times
	check      func(url.Values) error
	read       func(*Server, context.Context, url.Values) (any, error)
}

// parse reads the parameters of a request.
func (q question) parse(raw string) (url.Values, error) {
	query, err := url.ParseQuery(raw)
	last := len(q.parameters) - 1
	for name, values := range query {
		if !slices.Contains(q.parameters, name) || len(values) > 1 {
			err = fmt.Errorf("the parameter %.40q is unknown or repeated: use each of these at most once: %s and %s",
				name, strings.Join(q.parameters[:last], ", "), q.parameters[last])
		}
	}
	for _, name := range q.times {
		if _, wrong := time.Parse(time.RFC3339, query.Get(name)); wrong != nil && query.Has(name) {
			err = fmt.Errorf("%s is %.40q: write it as in 2026-03-01T14:03:07Z, and + as %%2B", name, query.Get(name))
		}
	}
	return query, cmp.Or(err, q.check(query))
}

// answer returns the body of the response. tenants are those whose usage the request may see; nil stands for all.
func (s *Server) answer(r *http.Request, q question, tenants []string) (any, error) {
	query, err := q.parse(r.URL.RawQuery)
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "%v", err)
	}
	if tenants != nil && !slices.Contains(tenants, query.Get("tenant")) {
		return nil, refuse(http.StatusForbidden, "this token may not see the usage of this tenant")
	}
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	found, err := q.read(s, ctx, query)
	if err == nil || errors.As(err, new(*requestError)) {
		return found, err
	}
	if pg, is := errors.AsType[*pgconn.PgError](err); is && aboutData(pg) {
		return nil, refuse(http.StatusBadRequest, "%s", pg.Message)
	}
	s.log.Warn("usage can't be shown", "error", err)
	return nil, errors.New("the usage can't be read now: ask again")
}
