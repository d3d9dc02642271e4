package exporter

// Recognising is an Exporter whose destination says if it already had an identifier: the outcome then has the code
// Duplicate. With other destinations, the items that are sent after a failover are in doubt: see lostcommits.SQL.
type Recognising interface {
	Exporter
	// ReportsDuplicates reports whether the destination always says so, except for items whose Route is machine.Streamed.
	ReportsDuplicates() bool
}
