package dial

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// connected returns the two ends of a connection. The first is direct.
func connected(t *testing.T) (net.Conn, *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ours, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	theirs, err := listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ours.Close(); theirs.Close() })
	return Direct(ours), theirs
}

func TestDirectCarriesMoreThanTheSocketHolds(t *testing.T) {
	ours, theirs := connected(t)
	sent := make([]byte, 16<<20)
	rand.Read(sent)
	go func() {
		io.CopyN(theirs, theirs, int64(len(sent)))
		theirs.Close()
	}()
	written := make(chan error, 1)
	go func() {
		_, err := ours.Write(sent)
		written <- err
	}()
	got, err := io.ReadAll(ours)
	if err := errors.Join(err, <-written); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("got %d of %d bytes back: %v", len(got), len(sent), err)
	}
}

// Drivers and net/http decide by the error whether to try again.
func TestDirectFailsLikeAnyConnection(t *testing.T) {
	for want, harm := range map[error]func(ours net.Conn, theirs *net.TCPConn){
		os.ErrDeadlineExceeded: func(ours net.Conn, _ *net.TCPConn) { ours.SetDeadline(time.Now()) },
		net.ErrClosed:          func(ours net.Conn, _ *net.TCPConn) { ours.Close() },
		syscall.ECONNRESET:     func(_ net.Conn, theirs *net.TCPConn) { theirs.SetLinger(0); theirs.Close() },
	} {
		ours, theirs := connected(t)
		harm(ours, theirs)
		n, err := ours.Read(make([]byte, 1))
		if op, ok := err.(*net.OpError); n != 0 || !ok || op.Op != "read" || !errors.Is(err, want) || op.Timeout() != (want == os.ErrDeadlineExceeded) {
			t.Errorf("read %d bytes: got %v, want %v", n, err, want)
		}
		if n, err := ours.Write([]byte("x")); n != 0 || err == nil {
			t.Errorf("after %v: wrote %d bytes: %v", want, n, err)
		}
	}
}
