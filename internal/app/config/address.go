package config

import (
	"net"

	"github.com/weir-relay/weir/internal/base/setting"
)

func checkAddress(wrong *setting.Problems, path setting.Path, address string) {
	_, _, err := net.SplitHostPort(address)
	wrong.Check(address == "" || err == nil, path, "%s is not an address: write host:port, such as 127.0.0.1:9464, or off", address)
}
