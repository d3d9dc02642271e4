package stripe

// ReportsDuplicates implements exporter.Recognising. Stream doesn't implement it, since the meter event stream doesn't
// say whether an event is a duplicate.
func (*Exporter) ReportsDuplicates() bool { return true }
