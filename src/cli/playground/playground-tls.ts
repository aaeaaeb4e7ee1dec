import { X509Certificate } from 'node:crypto'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { TestAuthority, type CertificateFiles } from '../../security/test-authority.js'
import { expiryMsOf } from '../../transport/tls/credentials.js'

const names = ['node', 'tidb', 'admin', 'writer', 'reader'] as const
/** A certificate with less time left is issued again at startup. */
const renewMs = 30 * 24 * 3_600_000

export interface PlaygroundTls extends Readonly<Record<(typeof names)[number], CertificateFiles>> {
  readonly folder: string
  /** Configuration keys for every node. */
  readonly nodeKeys: Readonly<Record<string, string>>
}

/** The certificates are kept with the data, so a browser imports them only once. @throws StartupError('config') */
export async function openPlaygroundTls({
  dataDir,
  inMemory,
}: {
  readonly dataDir: string
  readonly inMemory?: true
}): Promise<PlaygroundTls> {
  const authority = new TestAuthority(inMemory ? temporaryFolder() : join(dataDir, 'tls'))
  const node = authority.filesOf('node')
  const tidb = authority.filesOf('tidb')
  const admin = authority.filesOf('admin')
  const writer = authority.filesOf('writer')
  const reader = authority.filesOf('reader')
  const isNew = !isUsable(authority.filesOf('ca'))
  if (isNew) await authority.create()
  for (const name of names) if (isNew || !isUsable(authority.filesOf(name))) await authority.issue(name)
  const nodeKeys = {
    'security.ca-path': node.caPath,
    'security.cert-path': node.certPath,
    'security.key-path': node.keyPath,
    'security.admin-cn': 'admin,tidb',
    'security.read-write-cn': 'writer',
    'security.read-only-cn': 'reader',
  }
  return { folder: authority.folder, node, tidb, admin, writer, reader, nodeKeys }
}

function isUsable({ certPath, keyPath }: CertificateFiles): boolean {
  try {
    return existsSync(keyPath) && expiryMsOf(new X509Certificate(readFileSync(certPath))) > Date.now() + renewMs
  } catch {
    return false
  }
}

function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'karst-tls-'))
  process.once('exit', () => {
    rmSync(folder, { recursive: true, force: true })
  })
  return folder
}
