package dial

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// An address that hangs or fails doesn't keep the others from being tried.
func TestFirstAddressThatWorks(t *testing.T) {
	hangs, fails, works := listen(t).Addr().String(), listen(t).Addr().String(), listen(t).Addr().String()
	refused := errors.New("refused")
	dialer := &net.Dialer{Timeout: time.Minute, ControlContext: func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		switch address {
		case hangs:
			<-ctx.Done()
			return ctx.Err()
		case fails:
			return refused
		}
		return nil
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	conn, err := first(ctx, dialer, "tcp", []string{hangs, fails, works})
	if err != nil || conn.RemoteAddr().String() != works {
		t.Fatalf("got %v, %v", conn, err)
	}
	conn.Close()

	dialer.Timeout = 100 * time.Millisecond
	if _, err := first(ctx, dialer, "tcp", []string{fails, hangs}); !errors.Is(err, refused) || ctx.Err() != nil {
		t.Errorf("no address works: got %v", err)
	}
}
