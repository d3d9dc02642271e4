// Package gormoutbox, for applications, enqueues items in a transaction of GORM. Only programs that import this package
// are linked with GORM.
//
//	err := db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
//		if err := tx.Create(&job).Error; err != nil {
//			return err
//		}
//		_, err := gormoutbox.Enqueue(tx, item)
//		return err
//	})
//
// Enqueue also works in a model's hooks, such as AfterCreate, unless SkipDefaultTransaction has taken their transaction
// away. The invariants, failures and privileges are those of package outbox.
//
// Record is a model for reading items. There is none for Create: if a batch contains an item that exists, GORM gives the
// returned ids to the wrong elements.
package gormoutbox
