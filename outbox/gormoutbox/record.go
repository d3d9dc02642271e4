package gormoutbox

import (
	"encoding/json"
	"time"

	"gorm.io/gorm"
)

// Record is the model of the view weir.items: an item and its delivery state. Reading it needs SELECT on the view.
// Don't pass it to AutoMigrate: weir migrate up creates the schema.
//
// The fields from TenantKey to Traceparent are those of outbox.Item. A text that is NULL becomes "".
type Record struct {
	ID         int64
	Identifier string // the destination deduplicates on it
	InsertedAt time.Time

	TenantKey          string
	SubjectKind        string
	SubjectRef         string
	Exporter           string
	DestinationAccount string
	Mode               string
	MappingVersion     string
	Payload            json.RawMessage
	OrderKey           string
	Source             string
	Traceparent        string

	State            string // pending, leased, accepted, confirmed, uncertain, rejected or quarantined
	Attempts         int
	NextAttemptAt    time.Time // means something only while it is pending
	LastError        string
	QuarantineReason string
	ProviderRef      string // the destination's own id for the item
	AcceptedAt       *time.Time
	ConfirmedAt      *time.Time
	AbandonedAt      *time.Time
}

// TableName implements GORM's Tabler.
func (Record) TableName() string { return "weir.items" }

// BeforeSave is a hook of GORM. It returns ErrReadOnly.
func (Record) BeforeSave(*gorm.DB) error { return ErrReadOnly }

// BeforeDelete is a hook of GORM. It returns ErrReadOnly.
func (Record) BeforeDelete(*gorm.DB) error { return ErrReadOnly }
