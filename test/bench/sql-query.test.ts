import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import t from 'tap'
import { querySql } from '../../bench/systems/sql-query.js'

t.test('an abort ends the wait for a SQL server, so that an interrupted benchmark can report', async t => {
  const stop = new AbortController()
  const server = createServer(socket => {
    socket.on('error', () => socket.destroy()).resume()
    stop.abort()
  }).listen(0, '127.0.0.1')
  t.teardown(() => {
    server.close()
  })
  await once(server, 'listening')
  await t.rejects(querySql((server.address() as AddressInfo).port, 'select 1', stop.signal), /aborted/)
})
