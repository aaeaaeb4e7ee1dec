/**
 * npm run compat -- openapi [--examples 200] [--venv FOLDER]
 *
 * Checks the OpenAPI document against a playground: a client from openapi-python-client works, and schemathesis finds no server error
 * and no response that contradicts the document. It installs both with pip, into the given folder or a temporary one.
 */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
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

/** Random names would never find the table or its columns. */
const hooks = `
import schemathesis

def known(data):
    if isinstance(data, list):
        return [known(item) for item in data]
    if not isinstance(data, dict):
        return data
    columns = ["id", "name", "at", "data"]
    name = lambda key, text: "t" if key == "table" else columns[len(text) % 4] if key == "column" else text
    return {key: name(key, value) if isinstance(value, str) else known(value) for key, value in data.items()}

@schemathesis.hook
def before_call(context, case, **kwargs):
    if "{keyspace}" in case.operation.path:
        case.path_parameters["keyspace"] = "DEFAULT"
    case.body = known(case.body)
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
  await openTable(client, {
    name: 't',
    columns: { id: 'integer', name: 'text?', at: 'timestamp?', data: 'json?' },
    primaryKey: ['id'],
  })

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
})
