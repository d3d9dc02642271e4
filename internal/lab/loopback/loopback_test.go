package loopback

import "testing"

// The test only reads addresses: if it dialled them, a broken guard would let it out.
func TestLocal(t *testing.T) {
	for address, want := range map[string]bool{
		"127.0.0.1:80": true, "127.0.0.2:1": true, "[::1]:443": true, "LocalHost:9464": true,
		"provider.example:443": false, "localhost.example:80": false, "192.0.2.1:80": false, "[2001:db8::1]:80": false, ":80": false, "": false,
	} {
		if got := local(address); got != want {
			t.Errorf("%q: got %v", address, got)
		}
	}
}
