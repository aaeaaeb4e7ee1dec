/** How a store's settings are changed online: `POST /config` and the request Configure. */
import { join } from 'node:path'
import type { Env } from '../common/env.js'
import { ApiError, invalid } from '../common/http/api-error.js'
import { isObject, parseJson } from '../common/encoding/json.js'
import { err, ok } from '../common/result.js'
import type { RpcHandler } from '../transport/api.js'
import type { LiveConfig } from './live.js'
import type { OnlineFile } from './online.js'
import { readFileIfThere, writeFileDurably } from '../runtime/files/files.js'
import { senderText } from '../meta/sender.js'

const loggedLengthMax = 1_024

export function onlineFileIn(folder: string): OnlineFile {
  const path = join(folder, 'online-config.json')
  return {
    read: () => readFileIfThere(path),
    write: text => {
      writeFileDurably(path, text)
    },
  }
}

/** @param json  an object of keys and values @throws ApiError; nothing has changed then */
export function changeSettings(env: Env, config: LiveConfig, json: string, by: string, isSaved = true): void {
  const parsed = parseJson(json)
  if (!parsed.ok || !isObject(parsed.value))
    throw invalid('the changes must be a JSON object such as {"split.qps-threshold": 3000}')
  if (Object.keys(parsed.value).length === 0) return
  try {
    config.set(parsed.value, isSaved, by)
  } catch (error) {
    throw error instanceof ApiError
      ? error
      : new ApiError('Unavailable', `the settings cannot be saved: ${(error as Error).message}`)
  }
  env.log('info', 'config.changed', { changes: json.substring(0, loggedLengthMax), isSaved })
}

export const configureHandler =
  (env: Env, config: LiveConfig): RpcHandler<'Configure'> =>
  ({ changes }, respond, context) => {
    try {
      changeSettings(env, config, changes, senderText(context))
    } catch (error) {
      return respond(err({ kind: 'InvalidArgument', reason: (error as Error).message }))
    }
    respond(ok({ values: JSON.stringify(config.all()), online: config.onlineKeys.join(',') }))
  }
