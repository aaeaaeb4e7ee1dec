/** The CAs that S3 and KMS servers are checked against: those that Node trusts, and those that BR trusts on the same host. */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createSecureContext, rootCertificates, type SecureContext } from 'node:tls'
import type { Variables } from './proxies.js'

/** Where Linux distributions keep the system's CAs. */
const systemFiles = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/pki/tls/cacert.pem',
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
  '/etc/ssl/cert.pem',
]
const systemFolders = ['/etc/ssl/certs', '/etc/pki/tls/certs']

/**
 * A store opens a client for each request, and parsing some hundred certificates is slow. So the result is kept until a
 * server's certificate fails the check.
 */
let cached:
  | { readonly key: string; readonly atMs: number; readonly context: Promise<SecureContext>; hasFailed?: true }
  | undefined
/** A server that keeps failing the check has the CAs loaded at most this often. */
const reloadMsMin = 10_000

export function trustedRoots(variables: Variables): Promise<SecureContext> {
  const given = (name: string): string[] => [variables[name] ?? ''].filter(value => value !== '')
  const file = given('SSL_CERT_FILE')
  const folderList = given('SSL_CERT_DIR')
  const files = [...given('AWS_CA_BUNDLE'), ...given('NODE_EXTRA_CA_CERTS'), ...(file.length > 0 ? file : systemFiles)]
  const folders = folderList[0]?.split(':') ?? systemFolders
  const key = JSON.stringify([files, folders])
  if (cached?.key !== key || (cached.hasFailed && performance.now() - cached.atMs >= reloadMsMin))
    cached = { key, atMs: performance.now(), context: load(files, folders) }
  return cached.context
}

/** Call it when a certificate has failed the check: an operator may install its CA before the next attempt. */
export function expireRoots(): void {
  if (cached !== undefined) cached.hasFailed = true
}

/** Skips what cannot be read, because each distribution has only some of the paths. */
async function load(files: readonly string[], folders: readonly string[]): Promise<SecureContext> {
  const paths = [...files]
  for (const folder of folders) paths.push(...(await readdir(folder).catch(() => [])).map(name => join(folder, name)))
  const texts = [...rootCertificates]
  for (const path of paths) texts.push(await readFile(path, 'latin1').catch(() => ''))
  const certificates = texts.flatMap(
    text => text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [],
  )
  const distinct = new Map(certificates.map(pem => [pem.replace(/\s/g, ''), pem]))
  return createSecureContext({ ca: [...distinct.values()] })
}
