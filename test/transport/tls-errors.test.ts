/** Which errors of a dialled socket count as failures of TLS. */
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { connect } from 'node:tls'
import t from 'tap'
import { tlsProblem } from '../../src/transport/tls/tls-errors.js'

t.test('a server that closes during the handshake is a TLS problem, and a closed port is not', async t => {
  const server = createServer(socket => socket.once('data', () => socket.end()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  const dial = async (): Promise<string | undefined> => {
    const [error] = (await once(connect({ host: '127.0.0.1', port }), 'error')) as [Error]
    return tlsProblem(error)
  }
  t.match(await dial(), /disconnected before secure TLS connection/)
  await once(server.close(), 'close')
  t.equal(await dial(), undefined)
})
