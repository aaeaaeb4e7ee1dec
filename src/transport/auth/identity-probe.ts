import type { DialRefusal } from '../../common/errors.js'
import { err, ok, type Result } from '../../common/result.js'
import type { Hello } from '../../wire/messages.js'
import { LinkLog } from '../link-log.js'
import { Link, type LinkParts } from '../outgoing/link.js'
import { PeerPath } from '../peers/peer-path.js'

export type ProbeParts = Omit<LinkParts, 'log' | 'path'>

interface ProbeFailure {
  readonly reason: string
  readonly refusal: DialRefusal | undefined
}

/** Dials an address once. Returns the authenticated Hello of the node there, or why the handshake has failed. */
export function probe(parts: ProbeParts): Promise<Result<Hello, ProbeFailure>> {
  return new Promise(resolve => {
    const link = new Link(
      { ...parts, log: new LinkLog(parts.env, parts.address), path: new PeerPath() },
      {
        refuses: () => undefined,
        onReady: theirs => {
          link.close('the identity probe is complete')
          resolve(ok(theirs))
        },
        onFrame: () => undefined,
        onDown: (reason, _aliveMs, refusal) => {
          resolve(err({ reason, refusal }))
        },
        expectsResponses: () => false,
      },
    )
  })
}

/** Returns the authenticated Hello of the node at an address; undefined if no node of this cluster responds in time. */
export async function probeIdentity(parts: ProbeParts): Promise<Hello | undefined> {
  const found = await probe(parts)
  return found.ok ? found.value : undefined
}
