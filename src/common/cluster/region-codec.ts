/** Encodes regions and peers for persistent records. */
import type { ByteReader, ByteWriter } from '../encoding/byte-codec.js'
import { peerId, regionId, storeId } from '../ids.js'
import type { PeerRef, PeerRole, Region } from './region.js'

const roles: readonly PeerRole[] = ['voter', 'learner', 'incomingVoter', 'demotingVoter']

export function writePeer(writer: ByteWriter, peer: PeerRef): ByteWriter {
  return writer.uint(peer.peerId).uint(peer.storeId).u8(roles.indexOf(peer.role))
}

export function readPeer(reader: ByteReader): PeerRef {
  return { peerId: peerId(reader.uint()), storeId: storeId(reader.uint()), role: reader.choice(roles) }
}

export function writeRegion(writer: ByteWriter, region: Region): ByteWriter {
  writer
    .uint(region.regionId)
    .bytes(region.startKey)
    .bytes(region.endKey)
    .uint(region.epoch.confVer)
    .uint(region.epoch.version)
    .uint(region.peers.length)
  for (const peer of region.peers) writePeer(writer, peer)
  return writer
}

export function readRegion(reader: ByteReader): Region {
  const id = regionId(reader.uint())
  const startKey = reader.bytes()
  const endKey = reader.bytes()
  const epoch = { confVer: reader.uint(), version: reader.uint() }
  const peers: PeerRef[] = []
  for (let left = reader.uint(); left > 0; left--) peers.push(readPeer(reader))
  // The copy has no spare slots.
  return { regionId: id, startKey, endKey, epoch, peers: peers.slice() }
}
