package console

// The limits of a console.
const (
	maxPages        = 8 // at once
	maxStreams      = 100
	maxForm         = 64 << 10
	readConnections = 3
)
