// @ts-check
// Usage: node tidb-admin.mjs SOCKET PORT secure HASH [require-tls] | reset HASH | reload-tls
//
// `karst cluster` copies this file to each TiDB host, and runs it there as TiDB's user. It logs in over TiDB's socket, to an account
// that has that user's name and no password. So no host stores a password, and a host that leaves the cluster takes none with it.
// A host may run any release of karst and has no MySQL client, so this file speaks the few packets that it needs by itself.
//
// `secure` and `reset` print whose password root has afterwards: `ours`, `other`, or `unknown` if there was no way to log in.
import { once } from 'node:events'
import { connect } from 'node:net'
import { networkInterfaces, userInfo } from 'node:os'
import { connect as connectTls } from 'node:tls'

const [socketPath = '', port = '', command = '', hash = '', requiresTls] = process.argv.slice(2)
const ownName = userInfo().username
/** CLIENT_PROTOCOL_41, CLIENT_SSL, CLIENT_SECURE_CONNECTION and CLIENT_PLUGIN_AUTH. */
const capabilities = 0x200 | 0x800 | 0x8000 | 0x80000
const utf8mb4 = 45
const [ok, authSwitch, endOfRows, error, comQuery] = [0x00, 0xfe, 0xfe, 0xff, 0x03]
/** Access denied, with and without a password; a locked account. */
const refusals = [1045, 1698, 3118]

/** @typedef {(sql: string) => Promise<string | undefined>} Query  returns the first value of the result, if it is short */

/** Logs in with an empty password. @param {import('node:net').Socket} plain @param {string} user @returns {Promise<Query | undefined>} */
async function logIn(plain, user) {
  let [socket, sequence, received] = [plain, 0, Buffer.alloc(0)]
  const send = (/** @type {Buffer} */ payload) => {
    const header = Buffer.alloc(4, sequence++)
    header.writeUIntLE(payload.length, 0, 3)
    return new Promise(done => socket.write(Buffer.concat([header, payload]), done))
  }
  const receive = async () => {
    while (received.length < 4 || received.length < 4 + received.readUIntLE(0, 3)) {
      const chunk = socket.read()
      if (chunk !== null) received = Buffer.concat([received, chunk])
      else if (socket.readableEnded) throw new Error('TiDB closed the connection')
      else await once(socket, 'readable')
    }
    const payload = received.subarray(4, 4 + received.readUIntLE(0, 3))
    sequence = received.readUInt8(3) + 1
    received = received.subarray(4 + payload.length)
    if (payload[0] === error) throw Object.assign(new Error(payload.toString('utf8', 9)), { number: payload.readUInt16LE(1) })
    return payload
  }
  const start = Buffer.alloc(32)
  start.writeUInt32LE(capabilities)
  start[8] = utf8mb4
  await receive()
  await send(start)
  // The connection does not leave the host. It has TLS only because TiDB lets no other connection turn on require_secure_transport.
  socket = connectTls({ socket: plain, rejectUnauthorized: false })
  await once(socket, 'secureConnect')
  await send(Buffer.concat([start, Buffer.from(`${user}\0\0mysql_native_password\0`)]))
  try {
    for (let packet = await receive(); packet[0] !== ok; packet = await receive()) if (packet[0] === authSwitch) await send(Buffer.alloc(0))
  } catch (failure) {
    if (refusals.includes(Number(/** @type {{ number?: number }} */ (failure).number))) return undefined
    throw failure
  }
  return async sql => {
    sequence = 0
    await send(Buffer.concat([Buffer.of(comQuery), Buffer.from(sql)]))
    if ((await receive())[0] === ok) return undefined
    while ((await receive())[0] !== endOfRows) continue
    let first
    for (let row = await receive(); row[0] !== endOfRows; row = await receive()) first ??= row.toString('utf8', 1, 1 + row.readUInt8())
    return first
  }
}

/** A database that an earlier TiDB has created lacks the account. If its root has no password, root creates it. */
async function ownSession() {
  const own = await logIn(connect(socketPath), ownName)
  if (own !== undefined || command !== 'secure') return own
  // From an address other than loopback, TiDB picks the account that a client on another host would get.
  const outer = Object.values(networkInterfaces()).flat().find(one => one?.family === 'IPv4' && !one.internal)?.address
  let root
  for (const localAddress of [outer ?? [], '127.0.0.1'].flat())
    root ??= await logIn(connect({ host: '127.0.0.1', port: Number(port), localAddress }), 'root')
  await root?.(`CREATE USER IF NOT EXISTS '${ownName}'@'localhost' IDENTIFIED WITH auth_socket`)
  await root?.(`GRANT ALL ON *.* TO '${ownName}'@'localhost'`)
  return root
}

async function main() {
  if (command !== 'reload-tls' && !/^\*[\dA-F]{40}$/.test(hash)) throw new Error('the hash of a password is missing')
  const query = await ownSession()
  if (command === 'reload-tls') {
    if (query === undefined) throw new Error(`the database has no account ${ownName}`)
    return await query('ALTER INSTANCE RELOAD TLS')
  }
  if (query === undefined) return 'unknown'
  const hasNone = "authentication_string = '' AND plugin IN ('', 'mysql_native_password', 'caching_sha2_password', 'tidb_sm3_password')"
  await query(
    `UPDATE mysql.user SET plugin = 'mysql_native_password', authentication_string = '${hash}', account_locked = 'N' ` +
      `WHERE user = 'root' AND ${command === 'reset' ? "host = '%'" : hasNone}`,
  )
  await query('FLUSH PRIVILEGES')
  if (requiresTls !== undefined) await query('SET GLOBAL require_secure_transport = ON')
  return (await query("SELECT authentication_string FROM mysql.user WHERE user = 'root' AND host = '%'")) === hash ? 'ours' : 'other'
}

try {
  console.log((await main()) ?? 'done')
  process.exit(0)
} catch (failure) {
  console.error(`TiDB: ${/** @type {Error} */ (failure).message}`)
  process.exit(1)
}
