# config/initializers/weir.rb
require "active_record/connection_adapters/postgresql_adapter"
ActiveRecord::ConnectionAdapters::PostgreSQLAdapter.prepend(Module.new do
  def columns(table) = super.reject { |c| c.sql_type == "xid8" && c.name.start_with?("weir_") }
  def indexes(table) = super.reject { |i| Array(i.columns).any? { |name| name.start_with?("weir_") } }
end)

class WidenTokens < ActiveRecord::Migration[6.1]
  def up
    execute "SELECT weir.drop_view('source_tokens')"
    change_column :requests, :tokens, :bigint
    execute "SELECT weir.restore_view('source_tokens')"
  end
end
