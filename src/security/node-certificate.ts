/** What a node requires of its TLS files: at `--config-check`, at startup and at every reload. */
import type { X509Certificate } from 'node:crypto'
import { checkServerIdentity } from 'node:tls'
import { roles } from '../common/roles.js'
import { keyExposureAt } from '../runtime/files/secret-mode.js'
import { wrongHost } from '../transport/tls/tls-errors.js'
import {
  commonNameOf,
  expiryMsOf,
  TlsConfigError,
  TlsCredentials,
  type LoadedTls,
} from '../transport/tls/credentials.js'
import { handshakeProblem } from '../transport/tls/self-test.js'
import type { TlsSettings } from '../config/security-fields.js'
import { AccessFile } from './access-list.js'

const serverAuth = '1.3.6.1.5.5.7.3.1'
const clientAuth = '1.3.6.1.5.5.7.3.2'

const isSignedBy = (certificate: X509Certificate, issuer: X509Certificate): boolean =>
  certificate.issuer === issuer.subject && certificate.verify(issuer.publicKey)

/** The certificates of the CA file that have signed one of the certificate file. */
const issuersOf = ({ chain, authorities }: LoadedTls): readonly X509Certificate[] =>
  authorities.filter(authority => chain.some(one => isSignedBy(one, authority)))

/** When the last path through the CA file to a root expires. -Infinity: there is none. */
export function caExpiryMs(loaded: LoadedTls): number {
  const through = (certificate: X509Certificate, others: readonly X509Certificate[]): number => {
    if (certificate.issuer === certificate.subject) return expiryMsOf(certificate)
    const rest = others.filter(other => other.subject !== certificate.subject)
    const paths = rest.filter(other => isSignedBy(certificate, other)).map(issuer => through(issuer, rest))
    return Math.min(expiryMsOf(certificate), Math.max(...paths))
  }
  return Math.max(...issuersOf(loaded).map(issuer => through(issuer, loaded.authorities)))
}

/** @returns one message for each host for which a client would reject the certificate */
const hostProblems = ({ chain: [own] }: LoadedTls, certPath: string, hosts: readonly string[]): readonly string[] =>
  hosts
    .filter(host => checkServerIdentity(host, own.toLegacyObject()) !== undefined)
    .map(
      host =>
        `the TLS certificate ${certPath} ${wrongHost(host, own.subjectAltName)}. Add the host to its subject alternative names`,
    )

/**
 * What does not keep a node from starting. The status port is often left on loopback and unused. A key's mode is often set by the tool that
 * renews it, and refusing the new files would let the certificate expire.
 */
export function certificateWarnings(loaded: LoadedTls, { certPath, keyPath, hosts }: TlsSettings): readonly string[] {
  const exposure = keyExposureAt(keyPath)
  return [
    ...hostProblems(loaded, certPath, hosts.statusOnly).map(
      text => `${text}, or HTTPS clients of the status port will fail`,
    ),
    ...(exposure === undefined ? [] : [`the TLS key ${keyPath} ${exposure}`]),
  ]
}

/** A node is also a client of nodes that have its settings. @throws TlsConfigError */
export async function checkNodeCertificate(
  loaded: LoadedTls,
  { certPath, caPath, names, hosts }: TlsSettings,
): Promise<void> {
  const [own] = loaded.chain
  const problem = (text: string): TlsConfigError => new TlsConfigError(`the TLS certificate ${certPath} ${text}`)
  if (issuersOf(loaded).length === 0) {
    throw problem(
      `is not signed by a CA in ${caPath} (wrong CA): add its CA to that file, or its intermediates to its own file`,
    )
  }
  const usages = own.keyUsage as readonly string[] | undefined
  if (usages !== undefined && ![serverAuth, clientAuth].every(usage => usages.includes(usage))) {
    throw problem('needs the extended key usages serverAuth and clientAuth: issue it again with both')
  }
  const lower = roles.find(role => role !== 'admin' && names[role].includes(commonNameOf(own)))
  if (lower !== undefined) throw problem(`has a name that security.${lower}-cn lists, but a node needs the role admin`)
  const [missingHost] = hostProblems(loaded, certPath, hosts.advertised)
  if (missingHost !== undefined) throw new TlsConfigError(missingHost)
  const failure = await handshakeProblem(loaded)
  if (failure !== undefined) throw problem(`and the CA ${caPath} fail a handshake with themselves: ${failure}`)
}

/** Checks the certificate files, for `--config-check`. @param folders  lists the server's data folders */
export async function checkTlsFiles(
  settings: TlsSettings,
  folders = (): readonly string[] => [],
): Promise<{ readonly mistake?: string; readonly warnings: readonly string[] }> {
  try {
    const loaded = new TlsCredentials(settings).current
    await checkNodeCertificate(loaded, settings)
    const access = new AccessFile(settings.caPath)
    // A disk may hang, so the folders are read only if they matter.
    if (!access.isInUse) access.checkAgainst(folders())
    return { warnings: certificateWarnings(loaded, settings) }
  } catch (error) {
    if (error instanceof TlsConfigError) return { mistake: error.message, warnings: [] }
    throw error
  }
}
