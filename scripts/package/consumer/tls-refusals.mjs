// Usage: tls-refusals PD TLS_FOLDER
// Bun and Deno have their own TLS. They must send the client's certificate, and verify the server's.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import process from 'node:process'
import { rootCertificates } from 'node:tls'
import { connect } from 'karst-client'

const [pd, folder] = process.argv.slice(2)
const [ca, cert, key] = ['ca', 'reader', 'reader-key'].map(name => readFileSync(`${folder}/${name}.pem`, 'utf8'))

const reader = await connect({ pd, tls: { ca, cert, key }, timeoutMs: 60_000 })
assert.equal(await reader.raw.get('none'), undefined)
await assert.rejects(reader.raw.put('none', 'v'), { code: 'PermissionDenied' })
reader.close()
await assert.rejects(connect({ pd, tls: { ca: rootCertificates[0], cert, key }, timeoutMs: 5_000 }), /certificate/i)
console.log('ok refusals')
