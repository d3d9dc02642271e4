-- Prisma: quoted names, text ids, timestamps without a zone, and the customer in the subscription's row.
CREATE TABLE _prisma_migrations (id varchar(36) PRIMARY KEY, finished_at timestamptz, applied_steps_count int);
CREATE TABLE "User" (id text PRIMARY KEY, "createdAt" timestamp(3));
CREATE TABLE "Account" (id text PRIMARY KEY, "userId" text REFERENCES "User", "providerAccountId" text, expires_at int);
CREATE TABLE "Workspace" (id text PRIMARY KEY, "ownerId" text REFERENCES "User", "usageLimit" int);
CREATE TABLE "Subscription" (id text PRIMARY KEY, "workspaceId" text UNIQUE REFERENCES "Workspace",
    "stripeCustomerId" text, "stripePriceId" text, quantity int, "createdAt" timestamp(3));
CREATE TABLE "Project" (id text PRIMARY KEY, "workspaceId" text NOT NULL REFERENCES "Workspace");
CREATE TABLE "AuditLog" (id text PRIMARY KEY, "workspaceId" text REFERENCES "Workspace", "createdAt" timestamp(3));
CREATE TABLE "LlmCall" (id text PRIMARY KEY, "projectId" text NOT NULL REFERENCES "Project", "promptTokens" int,
    "completionTokens" int, "totalTokens" int, "maxTokens" int, "latencyMs" int, cost double precision,
    "userId" text REFERENCES "User", "createdAt" timestamp(3) DEFAULT (now() AT TIME ZONE 'UTC'));
INSERT INTO "Workspace" VALUES ('w1'), ('w2');
INSERT INTO "Subscription" VALUES ('s1', 'w1', 'cus_Q1');
INSERT INTO "Project" VALUES ('p1', 'w1'), ('p2', 'w2');

INSERT INTO "LlmCall" VALUES ('a', 'p1', 100, 20, 120), ('b', 'p1', 7, NULL, 7), ('c', 'p2', 50, 5, 55);
