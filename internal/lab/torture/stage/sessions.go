package stage

import (
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// Sessions hands the database sessions of a process that has ended to the next one. They keep their prepared
// statements and plans, as those of a running relay do. Otherwise planning is most of the work of a short run.
//
// It relies on pgx naming a statement after its text. Requests to cancel a statement are dropped.
type Sessions struct {
	database string
	folder   string
	listener net.Listener
	serving  sync.WaitGroup
	lent     sync.RWMutex // each client holds it for reading

	mu     sync.Mutex
	kept   []*session // in the order of their use, so that few have to plan each statement
	failed error
}

type session struct {
	*pgconn.HijackedConn
	prepared map[string]bool // by earlier clients
	busy     bool
}

// KeepSessions listens on a private socket, and leads every client to the database, as the role that it names.
func KeepSessions(ctx context.Context, database string) (*Sessions, error) {
	folder, err := os.MkdirTemp("", "weir-sessions-")
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("unix", filepath.Join(folder, ".s.PGSQL.5432"))
	if err != nil {
		return nil, errors.Join(err, os.Remove(folder))
	}
	s := &Sessions{database: database, folder: folder, listener: listener}
	s.serving.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			s.serving.Go(func() { s.serve(ctx, client) })
		}
	})
	return s, nil
}

// URL returns the clients' connection string.
func (s *Sessions) URL() string { return "postgres://kept@/kept?host=" + url.QueryEscape(s.folder) }

// Wait returns when all sessions are back, with the errors of those that were lost.
func (s *Sessions) Wait() error {
	s.lent.Lock()
	defer s.lent.Unlock()
	return s.failed
}

// Close ends the sessions. Their clients must have ended.
func (s *Sessions) Close() error {
	err := s.listener.Close()
	s.serving.Wait()
	for _, kept := range s.kept {
		err = errors.Join(err, kept.Conn.Close())
	}
	return errors.Join(err, os.Remove(s.folder))
}

func (s *Sessions) serve(ctx context.Context, client net.Conn) {
	s.lent.RLock()
	defer s.lent.RUnlock()
	defer client.Close()
	requests := pgproto3.NewBackend(client, client)
	first, _ := requests.ReceiveStartupMessage()
	startup, ok := first.(*pgproto3.StartupMessage)
	if !ok {
		return
	}
	kept, err := s.take(ctx, startup.Parameters["application_name"])
	if err == nil {
		err = kept.lend(client, requests)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed = errors.Join(s.failed, err); err == nil {
		kept.busy = false
	}
}

func (s *Sessions) take(ctx context.Context, application string) (*session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, kept := range s.kept {
		if !kept.busy {
			kept.busy = true
			return kept, nil
		}
	}
	config, err := pgconn.ParseConfig(s.database)
	if err != nil {
		return nil, err
	}
	config.RuntimeParams["application_name"] = application
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	// After a slow write, pgx reads in the background, and would take the answer to the client's first request.
	if err := conn.SyncConn(ctx); err != nil {
		return nil, errors.Join(err, conn.Close(ctx))
	}
	raw, err := conn.Hijack()
	if err != nil {
		return nil, err
	}
	kept := &session{HijackedConn: raw, busy: true}
	s.kept = append(s.kept, kept)
	return kept, nil
}

// resetSQL is DISCARD ALL without the statements and their plans.
const resetSQL = `
ROLLBACK; CLOSE ALL; RESET ROLE; RESET ALL; UNLISTEN *; SELECT pg_advisory_unlock_all(); DISCARD TEMP;
SELECT name AS kept_statement FROM pg_prepared_statements`

// lend greets a client as the server did, and joins the two until the client leaves.
func (s *session) lend(client net.Conn, requests *pgproto3.Backend) error {
	requests.Send(&pgproto3.AuthenticationOk{})
	for name, value := range s.ParameterStatuses {
		requests.Send(&pgproto3.ParameterStatus{Name: name, Value: value})
	}
	requests.Send(&pgproto3.BackendKeyData{ProcessID: s.PID, SecretKey: s.SecretKey})
	requests.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
	_ = requests.Flush() // forward notices a client that has left

	forwarded := make(chan error)
	go func() { forwarded <- s.forward(requests) }()
	prepared, err := untilReset(pgproto3.NewFrontend(io.TeeReader(s.Conn, heedless{client}), nil))
	err = errors.Join(err, client.Close(), <-forwarded)
	s.prepared = prepared
	return err
}

// forward sends the client's requests, and then resetSQL.
func (s *session) forward(requests *pgproto3.Backend) error {
	server := pgproto3.NewFrontend(nil, s.Conn)
	for {
		request, err := requests.Receive()
		if _, leaves := request.(*pgproto3.Terminate); leaves || err != nil {
			server.Send(&pgproto3.Sync{})
			server.Send(&pgproto3.Query{String: resetSQL})
			return server.Flush()
		}
		switch r := request.(type) {
		case *pgproto3.Parse:
			if s.prepared[r.Name] {
				request = &pgproto3.Parse{} // has the same answer
			}
		case *pgproto3.Close:
			delete(s.prepared, r.Name)
		}
		server.Send(request)
		switch request.(type) {
		case *pgproto3.Parse, *pgproto3.Describe, *pgproto3.Bind, *pgproto3.Execute: // more follows
		default:
			if err := server.Flush(); err != nil {
				return err
			}
		}
	}
}

// untilReset reads answers up to that of resetSQL, and returns its names.
func untilReset(answers *pgproto3.Frontend) (names map[string]bool, err error) {
	for {
		answer, err := answers.Receive()
		if err != nil {
			return nil, err
		}
		switch a := answer.(type) {
		case *pgproto3.RowDescription:
			if len(a.Fields) == 1 && string(a.Fields[0].Name) == "kept_statement" {
				names = map[string]bool{}
			}
		case *pgproto3.DataRow:
			if names != nil {
				names[string(a.Values[0])] = true
			}
		case *pgproto3.ReadyForQuery:
			if names != nil {
				return names, nil
			}
		}
	}
}

// heedless writes to a client that may have left.
type heedless struct{ client io.Writer }

func (h heedless) Write(p []byte) (int, error) {
	_, _ = h.client.Write(p)
	return len(p), nil
}
