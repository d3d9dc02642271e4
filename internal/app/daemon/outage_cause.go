package daemon

import (
	"context"
	"errors"
	"strings"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// refusalCause names why a running server refuses the relay's connections, for an alert's summary. It is "" if that
// isn't known.
func refusalCause(err error) string {
	refusal, behindPooler := errors.AsType[*doctor.RefusalError](err)
	switch {
	case errors.Is(err, connect.ErrFenced):
		return "read_only"
	case pgerr.NoConnectionLeft(err), behindPooler && refusal.Full:
		return "connection_limit"
	case pgerr.Is(err, "28", "42501"), behindPooler:
		return "login"
	case pgerr.Is(err, "08P01") && strings.Contains(err.Error(), "authentication failed"):
		return "login" // PgBouncer has one SQLSTATE for all its errors
	}
	return ""
}

// askBehindPooler adds the cause to a failure to connect, unless that has one.
func askBehindPooler(ctx context.Context, failure error, url, directURL string) error {
	if refusalCause(failure) != "" {
		return failure
	}
	return doctor.BehindPooler(ctx, failure, url, directURL)
}
