/** `readDirectly` without TLS. It needs no openssl, so `npm test` runs it, and with that on the oldest Node.js. */
import t from 'tap'
import { checkDirectReads } from './direct-reads-check.js'

t.test('TCP: reads bypass the stream, and a pause still stops the socket', t => checkDirectReads(t))
