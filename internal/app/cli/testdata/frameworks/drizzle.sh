set -euo pipefail
cat > schema.js <<'JS'
const { pgTable, serial, integer, bigint, text, timestamp } = require("drizzle-orm/pg-core");
exports.accounts = pgTable("accounts", { id: serial().primaryKey(), stripe_customer_id: text() });
exports.requests = pgTable("requests", {
  id: serial().primaryKey(),
  account_id: integer().references(() => exports.accounts.id),
  tokens: integer("input_tokens"),
  created_at: timestamp({ withTimezone: true }).defaultNow(),
});
JS
push='node_modules/.bin/drizzle-kit push --dialect postgresql --schema schema.js --url "$DATABASE_URL"'
app() {
  node -e "const { accounts, requests } = require('./schema.js');
    const db = require('drizzle-orm/node-postgres').drizzle(process.env.DATABASE_URL);
    (async () => { $1; process.exit() })()"
}
eval "$push"
eval "$INIT"
eval "$push" | grep 'No changes detected'

sed -i 's/integer("input_tokens")/bigint("input_tokens", { mode: "number" })/' schema.js
eval "$push"
app "await db.insert(accounts).values({ stripe_customer_id: 'cus_Q1' });
  await db.insert(requests).values({ account_id: 1, tokens: 5000000000 })"

# drizzle-kit asks on a terminal whether the column is new or renamed.
sed -i 's/"input_tokens"/"tokens"/' schema.js
coproc script --quiet --return --command "stty cols 120; $push" /dev/null
exec 3<&"${COPROC[0]}"
while read -r line; do
  [[ $line != *"created or renamed"* || -v answered ]] || { answered=1; printf '\e[B\r' >&"${COPROC[1]}"; }
done <&3
app "await db.insert(requests).values({ account_id: 1, tokens: 7 })"
eval "$DEPLOY"

app "await db.transaction(async (tx) => {
  await tx.insert(requests).values({ account_id: 1, tokens: 100 });
  require('assert').equal((await tx.execute(process.env.BILL)).rows[0].sum, 5000000107);
  process.exit();
})"
