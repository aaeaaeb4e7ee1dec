/** packaging/cluster/tidb-admin.mjs against the pinned TiDB on its embedded store, if that has been built. */
import { execFile } from 'node:child_process'
import { chmodSync, writeFileSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { createConnection } from 'mysql2/promise'
import t, { type Test } from 'tap'
import { cachedTidb } from '#scripts/install/tidb.mjs'
import { packagedText } from '../../src/deploy/services/daemon.js'
import { hashOf } from '../../src/deploy/services/sql-password.js'
import { initializeSql } from '../../src/deploy/services/tidb.js'
import { TidbProcess } from '../../src/supervisor/tidb-process.js'
import { folder } from '../cli/kit.js'

const program = cachedTidb()
const options = { skip: program === undefined && 'run `npm start -- --tidb` once', timeout: 600_000 }
/** The script's account has the name of its system user, which must not be root. */
const user = userInfo().uid === 0 ? { username: 'nobody', uid: 65_534 } : userInfo()

/** That user may not reach this tree, or the folders above the socket. */
const script = ['--input-type=module', '--eval', packagedText('packaging/cluster/tidb-admin.mjs'), 'tidb-admin.mjs']

interface Server {
  readonly admin: (...words: string[]) => Promise<string>
  /** @returns `ok`, or the error's message */
  readonly asRoot: (password: string, sql?: string, hasTls?: boolean) => Promise<string>
}

async function start(t: Test, initialize: string): Promise<Server> {
  const root = folder(t)
  const [socket, config, sql] = ['socket', 'tidb.toml', 'first.sql'].map(name => join(root, name)) as [
    string,
    string,
    string,
  ]
  writeFileSync(config, 'security.auto-tls = true\nsecurity.rsa-key-size = 2048\n')
  writeFileSync(sql, initialize)
  const flags = [`--socket=${socket}`, `--config=${config}`, `--initialize-sql-file=${sql}`]
  const tidb = await TidbProcess.spawn({ program: program!, folder: root, flags })
  t.teardown(() => tidb.kill())
  await tidb.ready()
  for (const path of [root, socket]) chmodSync(path, 0o777)
  return {
    admin: async (...words) =>
      (
        await promisify(execFile)(process.execPath, [...script, './socket', String(tidb.port), ...words], {
          uid: user.uid,
          cwd: root,
        })
      ).stdout.trim(),
    asRoot: async (password, statement = 'SELECT 1', hasTls = true) => {
      try {
        const ssl = hasTls ? { ssl: { rejectUnauthorized: false } } : {}
        const connection = await createConnection({
          host: '127.0.0.1',
          port: tidb.port,
          user: 'root',
          password,
          multipleStatements: true,
          ...ssl,
        })
        await connection.query(statement).finally(() => connection.destroy())
        return 'ok'
      } catch (error) {
        return (error as Error).message
      }
    },
  }
}

t.test('a new database lets nobody in until root has a password', options, async t => {
  const { admin, asRoot } = await start(t, initializeSql(user.username))
  t.match(await asRoot(''), /Access denied/)
  t.equal(await admin('secure', hashOf('first'), 'require-tls'), 'ours')
  t.equal(await asRoot('first'), 'ok')
  t.match(await asRoot(''), /Access denied/)
  t.match(await asRoot('first', 'SELECT 1', false), /insecure transport/)
  t.equal(await admin('secure', hashOf('second')), 'other', 'a password is kept')
  t.equal(await admin('reset', hashOf('second')), 'ours')
  t.match([await asRoot('first'), await asRoot('second')], [/Access denied/, /^ok$/])
  t.equal(await admin('reload-tls'), 'done')
  await t.rejects(admin('reset', "' OR 1"), /the hash of a password is missing/)
})

t.test('a database that a TiDB of the operator has created', options, async t => {
  const { admin, asRoot } = await start(t, '')
  t.equal(await asRoot('', "ALTER USER root IDENTIFIED BY 'own'"), 'ok')
  t.same(
    [await admin('secure', hashOf('new'), 'require-tls'), await admin('reset', hashOf('new'))],
    ['unknown', 'unknown'],
  )
  await t.rejects(admin('reload-tls'), /has no account/)
  t.equal(
    await asRoot('own', "CREATE USER root@localhost IDENTIFIED BY 'local'; ALTER USER root IDENTIFIED BY ''", false),
    'ok',
  )
  t.equal(
    await admin('secure', hashOf('new'), 'require-tls'),
    'ours',
    "a local root's password does not hide that the other has none",
  )
  t.equal(await admin('reset', hashOf('newer')), 'ours')
  t.equal(await asRoot('local'), 'ok')
})
