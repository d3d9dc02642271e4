require "active_record"
require "stringio"

ActiveRecord::Base.establish_connection(ENV["DATABASE_URL"])
db = ActiveRecord::Base.connection
ActiveRecord::Schema.define do
  create_table(:accounts) { |t| t.string :stripe_customer_id }
  create_table(:requests) { |t| t.references :account, foreign_key: true; t.integer :input_tokens; t.timestamps }
end
class Account < ActiveRecord::Base; end
class Request < ActiveRecord::Base; end

dump = -> { ActiveRecord::SchemaDumper.dump(db, StringIO.new).string }
schema = dump.call
system(ENV["INIT"], exception: true)
abort dump.call unless dump.call == schema
eval(schema)
system("weir test reset", exception: true)

Account.create!(stripe_customer_id: "cus_Q1")
db.change_column :requests, :input_tokens, :bigint
Request.create!(account_id: 1, input_tokens: 5_000_000_000)
db.rename_column :requests, :input_tokens, :tokens
Request.reset_column_information
Request.create!(account_id: 1, tokens: 7)
system(ENV["DEPLOY"], exception: true)

Request.transaction do
  Request.last.dup.update!(tokens: 100)
  abort "wrong bill" unless db.select_value(ENV["BILL"]) == 5_000_000_107
  raise ActiveRecord::Rollback
end
