/** The detectors of the conditions that concern a process's keys and certificates. Stores and PD members share them. */
import type { Condition } from '../meta/conditions.js'
import { bytesText } from '../common/metrics/number-text.js'
import type { EncryptionFindings } from './encryption/node-encryption.js'

export interface TlsFindings {
  /** When the certificate in use and its CA expire, on the wall clock. */
  readonly expiryMs: { readonly node: number; readonly ca: number }
  /** Why the files cannot be loaded now. */
  readonly reloadFailure: string | undefined
}

/** As for the alert KarstCertificateExpiring. */
const certificateMsMin = 14 * 86_400_000

function encryptionConditions({ isOn, keyLoss, rotationFailure, plaintextBytes }: EncryptionFindings): Condition[] {
  const found: Condition[] = [{ kind: isOn ? 'encrypted' : 'plaintext', detail: '' }]
  // A rotation to a key that is gone has the same cause.
  if (keyLoss !== undefined) found.push({ kind: 'master-key-lost', detail: keyLoss })
  else if (rotationFailure !== undefined) found.push({ kind: 'rotation-failed', detail: rotationFailure })
  if (plaintextBytes > 0) found.push({ kind: 'plaintext-left', detail: bytesText(plaintextBytes) })
  return found
}

function tlsConditions({ expiryMs: { node, ca }, reloadFailure }: TlsFindings, wallMs: number): Condition[] {
  const found: Condition[] = []
  if (reloadFailure !== undefined) found.push({ kind: 'certificate-unusable', detail: reloadFailure })
  // A CA file without a path to a root has no expiry.
  const [whose, atMs] = Number.isFinite(ca) && ca < node ? ["its CA's", ca] : ['its own', node]
  if (atMs - wallMs < certificateMsMin) {
    const detail = `${whose} ${atMs < wallMs ? 'expired' : 'expires'} at ${new Date(atMs).toISOString()}`
    found.push({ kind: 'certificate-expiring', detail })
  }
  return found
}

/** @param encryption  undefined for data in memory @param tls  undefined without TLS */
export const securityConditions = (
  encryption: EncryptionFindings | undefined,
  tls: TlsFindings | undefined,
  wallMs: number,
): readonly Condition[] => [
  ...(encryption === undefined ? [] : encryptionConditions(encryption)),
  ...(tls === undefined ? [] : tlsConditions(tls, wallMs)),
]
