//go:build !unix

package kafka

import "net"

// hungUp can't look into a socket here. So the first records after a broker's end count as perhaps arrived.
func hungUp(net.Conn) bool { return false }
