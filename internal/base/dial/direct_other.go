//go:build !linux || race

package dial

import "net"

// Direct returns conn. The race detector has to see each read and write.
func Direct(conn net.Conn) net.Conn { return conn }
