//go:build unix

package kafka

import (
	"crypto/tls"
	"net"
	"syscall"
)

// hungUp reports whether the peer has closed a connection on which no response is due. Anything that can be read there is
// the end of the connection, or TLS's notice of it.
func hungUp(c net.Conn) bool {
	if encrypted, ok := c.(*tls.Conn); ok {
		c = encrypted.NetConn()
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	closed := false
	err = raw.Control(func(fd uintptr) {
		_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK) // Go's sockets don't block
		closed = err != syscall.EAGAIN && err != syscall.EINTR
	})
	return closed || err != nil
}
