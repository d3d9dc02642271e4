// Package gormoutbox, for applications, enqueues items in a GORM transaction. Only programs that import this package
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
// Enqueue also works in a model's hooks, such as AfterCreate, unless SkipDefaultTransaction makes them run without a
// transaction. The invariants, failures and privileges are those of package outbox.
//
// Record is a model for reading items. There is no model to pass to Create, because GORM would assign the returned ids
// to the wrong elements of a batch that contains an existing item.
package gormoutbox
