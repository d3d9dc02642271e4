package daemon

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// refusalCause names why a running server refuses the relay's connections, for an alert's summary. It is "" if that
// isn't known.
func refusalCause(err error) string {
	switch {
	case pgerr.Is(err, "28", "42501"), errors.As(err, new(barredRoleError)):
		return "login"
	case pgerr.Is(err, "08P01") && strings.Contains(err.Error(), "authentication failed"):
		return "login" // PgBouncer has one SQLSTATE for all its errors
	case pgerr.Is(err, "53300"):
		return "connection_limit"
	}
	return ""
}

// barredRoleError is a failure to connect with a role that, by the catalog, may not log in.
type barredRoleError struct {
	error
	role string
}

func (e barredRoleError) Fix() string {
	return "the role " + e.role + " may not log in: weir doctor, run in another role, says how to allow it"
}

// askBehindPooler adds the cause to a failure to connect, if the stream's direct way to the server shows it. A pooler
// keeps to itself why the server refuses a login, and only ends the connection.
func askBehindPooler(ctx context.Context, failure error, url, directURL string) error {
	if failure == nil || refusalCause(failure) != "" || directURL == url {
		return failure
	}
	pooled, err := pgconn.ParseConfig(url)
	if err != nil {
		return failure
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	direct, err := connect.Open(ctx, directURL, 1, nil)
	if err != nil {
		return failure
	}
	defer direct.Close()
	role := pooled.User
	if may, err := doctor.MayLogIn(ctx, direct, role); err != nil || may {
		return failure
	}
	return barredRoleError{error: failure, role: role}
}
