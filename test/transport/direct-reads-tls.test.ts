/** `readDirectly` under TLS. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { testCertificate } from '../../src/security/test-authority.js'
import { checkDirectReads } from './direct-reads-check.js'

const files = await testCertificate(t.testdir(), 'node')
const pem = { ca: readFileSync(files.caPath), cert: readFileSync(files.certPath), key: readFileSync(files.keyPath) }

t.test('TLS: reads bypass the stream, and a pause still stops the socket', t => checkDirectReads(t, pem))
