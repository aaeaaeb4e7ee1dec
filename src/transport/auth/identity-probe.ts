import type { Hello } from '../../wire/messages.js'
import { LinkLog } from '../link-log.js'
import { Link } from '../outgoing/link.js'
import type { LinkParts } from '../outgoing/link.js'
import { PeerPath } from '../peers/peer-path.js'

/** Returns the authenticated Hello of the node at an address; undefined if no node of this cluster responds in time. */
export function probeIdentity(parts: Omit<LinkParts, 'log' | 'path'>): Promise<Hello | undefined> {
  return new Promise(resolve => {
    const link = new Link(
      { ...parts, log: new LinkLog(parts.env, parts.address), path: new PeerPath() },
      {
        refuses: () => undefined,
        onReady: theirs => {
          link.close('the identity probe is complete')
          resolve(theirs)
        },
        onFrame: () => undefined,
        onDown: () => {
          resolve(undefined)
        },
        expectsResponses: () => false,
      },
    )
  })
}
