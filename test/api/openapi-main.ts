/**
 * npm run compat -- openapi [--examples 200] [--venv FOLDER]
 *
 * Checks the OpenAPI document against a playground: a client from openapi-python-client works, and schemathesis finds no server error
 * and no response that contradicts the document. It installs both with pip, into the given folder or a temporary one.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { folder, serve, withOwner } from '../../bench/harness/cli-service.js'
import { openApiDocument } from '../../src/api/openapi.js'
import { connect, openTable } from '../../src/client/connect/client-exports.js'

const { values } = parseArgs({ options: { examples: { type: 'string', default: '200' }, venv: { type: 'string' } } })

const program = `
import sys
from karst_client import AuthenticatedClient
from karst_client.api.default import read, tables, write
from karst_client.models import *

client = AuthenticatedClient(base_url=sys.argv[1], token=sys.argv[2])
row = Row.from_dict({"id": 1, "name": "ada"})
first = WriteRequest(checks=[KeyCheck(type_="key", key="k", version=None)],
                     writes=[Put(type_="put", key="k", value=Hex(hex_="ff")), Insert(type_="insert", table="t", rows=[row])])
for _ in range(2):
    assert isinstance(write.sync("DEFAULT", client=client, body=first, idempotency_key="one"), WriteResponse)
assert write.sync("DEFAULT", client=client, body=first).error.code == "CheckFailed"
query = QueryRead(type_="query", table="t", where=[Comparison(op=ComparisonOp.EQ, column="name", value="ada")])
key, page = read.sync("DEFAULT", client=client, body=ReadRequest(reads=[KeyRead(type_="key", key="k"), query])).results
assert key.value.hex_ == "ff" and page.rows[0]["name"] == "ada"
assert tables.sync("DEFAULT", client=client).tables[0].primary_key == ["id"]
print("ok: the generated client reads and writes")
`

/**
 * The document cannot state which tables, columns, cursors and snapshots exist, so almost every random body would get a 400 or a 404.
 * The hook mends three of four bodies, and leaves their structure as it is. It records the statuses.
 */
const hooks = `
import zlib
import schemathesis

samples = {"id": [1, 2, 3], "name": ["ada", "", "a%"], "at": ["2026-01-31T15:00:00Z"], "data": [{"a": [1]}]}
digest = lambda data: zlib.crc32(ascii(data).encode())
pick = lambda choices, data: choices[digest(data) % len(choices)]
column = lambda data: pick(list(samples), data)
scalar = lambda data: pick(["id", "name", "at"], data)
value = lambda name, data: pick(samples[name], data)
row = lambda data: {column(item): value(column(item), item) for item in (data.items() if isinstance(data, dict) else [])}

def mended(data):
    if isinstance(data, list):
        return [mended(item) for item in data]
    if not isinstance(data, dict):
        return data
    data = {key: mended(item) for key, item in data.items() if key not in ("cursor", "snapshot")}
    def mend(key, kind, make):
        if key in data and isinstance(data[key], kind):
            data[key] = make(data[key])
    def drop(*keys):
        for key in keys:
            data.pop(key, None)
    mend("hex", str, lambda text: text[: len(text) // 2 * 2])
    mend("version", str, lambda text: text if digest(text) % 4 == 0 else None)
    if "prefix" in data:
        drop("start", "end")
    if "column" in data:
        numeric, textual = data.get("op") in ("sum", "avg"), data.get("op") in ("like", "startsWith")
        name = data["column"] = "id" if numeric else "name" if textual else scalar(data)
        mend("value", object, lambda item: value(name, item))
        mend("values", list, lambda items: [value(name, item) for item in items])
    if "table" in data:
        data["table"] = "t"
        mend("key", dict, lambda key: {"id": value("id", key)})
        mend("set", dict, lambda columns: {name: item for name, item in row(columns).items() if name != "id"})
        mend("rows", list, lambda rows: [row(item) | {"id": at + digest(rows) % 1000} for at, item in enumerate(rows)])
        mend("select", list, lambda names: sorted({column(name) for name in names}))
        mend("groupBy", list, lambda names: sorted({scalar(name) for name in names}))
        drop(*(["select", "orderBy"] if "aggregates" in data else ["groupBy"]))
        mend("aggregates", list, lambda items: [
            {"column": "id"} | item | {"name": f"a{at}"} if isinstance(item, dict) else item for at, item in enumerate(items)])
    return data

@schemathesis.hook
def before_call(context, case, **kwargs):
    if "{keyspace}" in case.operation.path:
        case.path_parameters["keyspace"] = "DEFAULT"
    if digest(case.body) % 4 != 0:
        case.body = mended(case.body)

@schemathesis.hook
def after_call(context, case, response):
    if case.operation.method.upper() == "POST":
        with open("statuses.txt", "a") as file:
            print(case.operation.path.split("/")[-1], response.status_code, file=file)
`

await withOwner(async owner => {
  const home = folder(owner)
  const venv = resolve(values.venv ?? join(home, 'venv'))
  const env = {
    ...process.env,
    PATH: `${venv}/bin:${process.env['PATH']}`,
    SCHEMATHESIS_HOOKS: 'hooks',
    no_proxy: '127.0.0.1',
  }
  const run = (command: string, ...args: string[]): unknown =>
    execFileSync(command, args, { cwd: home, env, stdio: 'inherit' })
  run('python3', '-m', 'venv', venv)
  run('pip', 'install', '--quiet', 'schemathesis', 'openapi-python-client')
  writeFileSync(join(home, 'openapi.json'), JSON.stringify(openApiDocument()))
  writeFileSync(join(home, 'hooks.py'), hooks)

  const playground = serve(owner, ['playground', '--in-memory', '--stores', '1', '--pd-port', '0', '--json'])
  const { api, endpoints } = (await playground.line) as { api: { url: string; token: string }; endpoints: string[] }
  await using client = await connect(endpoints)
  const table = await openTable(client, {
    name: 't',
    columns: { id: 'integer', name: 'text?', at: 'timestamp?', data: 'json?' },
    primaryKey: ['id'],
  })
  await client.transact(txn => table.insert(txn, [{ id: 2 }, { id: 3 }]))

  run('openapi-python-client', 'generate', '--path', 'openapi.json', '--meta', 'none', '--fail-on-warning')
  run('python3', '-c', program, api.url, api.token)
  const checks = [
    'not_a_server_error',
    ...['status_code', 'content_type', 'response_headers', 'response_schema'].map(what => `${what}_conformance`),
  ]
  run(
    ...([
      'schemathesis',
      'run',
      'openapi.json',
      '--url',
      api.url,
      '--header',
      `Authorization: Bearer ${api.token}`,
    ] as const),
    ...['--checks', checks.join(), '--max-examples', values.examples, '--phases', 'coverage,fuzzing'],
    // A watch never ends.
    ...['--exclude-operation-id', 'watch'],
  )
  const statuses = readFileSync(join(home, 'statuses.txt'), 'utf8').trim().split('\n').sort()
  for (const [status, all] of Map.groupBy(statuses, line => line)) console.log(`${status}: ${all.length} cases`)
})
