//go:build !race

package dial

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// Direct returns conn with reads and writes that Go's scheduler isn't told of. That is safe, since a socket never blocks.
//
// Each ordinary system call of an idle process wakes the runtime's monitor thread, which then polls every 20 µs while the
// process works. For single items that is a fifth of a relay's CPU time.
func Direct(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	return &direct{TCPConn: tcp, raw: raw}
}

type direct struct {
	*net.TCPConn
	raw syscall.RawConn
}

func (c *direct) Read(b []byte) (int, error) {
	n, err := c.transfer("read", c.raw.Read, syscall.SYS_READ, b)
	if n == 0 && err == nil && len(b) > 0 {
		return 0, io.EOF
	}
	return n, err
}

func (c *direct) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = c.transfer("write", c.raw.Write, syscall.SYS_WRITE, b[written:])
		written += n
	}
	return written, err
}

// transfer makes one read or write. whenReady repeats its function each time that the socket is ready, until that returns true.
func (c *direct) transfer(op string, whenReady func(func(fd uintptr) bool) error, call uintptr, b []byte) (int, error) {
	var result struct {
		n     uintptr
		errno syscall.Errno
	}
	err := whenReady(func(fd uintptr) bool {
		for {
			result.n, _, result.errno = syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
			if result.errno != syscall.EINTR {
				return result.errno != syscall.EAGAIN
			}
		}
	})
	switch {
	case err != nil:
		err = errors.Unwrap(err) // its operation is raw-read or raw-write
	case result.errno != 0:
		err = os.NewSyscallError(op, result.errno)
	default:
		return int(result.n), nil
	}
	return 0, &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}
