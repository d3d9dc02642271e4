package console

// The limits of a console.
const (
	maxPages        = 8 // at once
	maxStreams      = 100
	maxJobs         = 4  // previews, acts and long reads at once
	maxPreviews     = 60 // for each person and hour
	maxForm         = 64 << 10
	readConnections = 3
	perServer       = 4 // databases at once, for a page about all
)
