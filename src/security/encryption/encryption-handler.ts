import { isObject, parseJson } from '../../common/encoding/json.js'
import { err, ok } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import type { NodeEncryption } from './node-encryption.js'
import { rewriteBytesPerSecondMin, type EncryptionCommand } from './report.js'

/** Each command lists the node's files, one after another. */
const commandsMax = 16

function parseCommand(json: string): EncryptionCommand | undefined {
  const parsed = parseJson(json)
  const { action, bytesPerSecond } =
    parsed.ok && isObject(parsed.value) ? parsed.value : ({} as Record<string, unknown>)
  if (action === 'status' || action === 'rotate' || action === 'reseal' || action === 'stop') return { action }
  return action === 'rewrite' && typeof bytesPerSecond === 'number' && bytesPerSecond >= rewriteBytesPerSecondMin
    ? { action, bytesPerSecond }
    : undefined
}

/**
 * Serves the Configure requests that have an encryption command. Every PD member serves its own, whether it leads or not.
 * @param encryption  undefined for a node that keeps its data in memory
 * @param configure  serves the other requests
 */
export function withEncryption(
  encryption: NodeEncryption | undefined,
  configure: RpcHandler<'Configure'>,
): RpcHandler<'Configure'> {
  let running = 0
  return (request, respond, context) => {
    if (request.encryption === undefined) return configure(request, respond, context)
    const refuse = (reason: string): void => {
      respond(err({ kind: 'InvalidArgument', reason }))
    }
    const command = parseCommand(request.encryption)
    if (command === undefined)
      return refuse(
        `the action must be status, rotate, reseal, stop, or rewrite with bytesPerSecond of at least ${rewriteBytesPerSecondMin}`,
      )
    if (encryption === undefined) return refuse('this node keeps its data in memory')
    if (running >= commandsMax)
      return respond(
        err({ kind: 'ServerIsBusy', reason: `${commandsMax} encryption commands are running`, backoffMs: 1_000 }),
      )
    running++
    void encryption
      .run(command)
      .finally(() => running--)
      .then(
        report => {
          respond(ok({ values: '{}', online: '', encryption: JSON.stringify(report) }))
        },
        (error: unknown) => {
          refuse((error as Error).message)
        },
      )
  }
}
