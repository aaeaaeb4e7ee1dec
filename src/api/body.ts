/** Receives a request's body, and turns it into validated data. */
import { isUtf8 } from 'node:buffer'
import type { IncomingMessage } from 'node:http'
import * as v from 'valibot'
import { parseJson } from '../client/table/text-forms.js'
import type { Ticket } from './admission.js'
import { ApiError, invalid } from './errors.js'
import { apiLimits } from './limits.js'

const { bodyBytesMax, depthMax, valuesMax } = apiLimits
const messageCharsMax = 300

const tooLarge = (): ApiError =>
  new ApiError('LimitExceeded', `the body has more than ${bodyBytesMax} bytes: split the request`)

export function receiveBody(incoming: IncomingMessage, ticket: Ticket): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    if (Number(incoming.headers['content-length']) > bodyBytesMax) throw tooLarge()
    const chunks: Buffer[] = []
    let bytes = 0
    const onData = (chunk: Buffer): void => {
      try {
        if ((bytes += chunk.length) > bodyBytesMax) throw tooLarge()
        ticket.take('bytes', chunk.length)
        chunks.push(chunk)
      } catch (error) {
        incoming.off('data', onData)
        chunks.length = 0
        reject(error as Error)
      }
    }
    incoming.on('data', onData)
    incoming.on('end', () => resolve(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)))
    incoming.on('error', () => reject(invalid('the connection closed before the end of the body')))
  })
}

/** Runs before the parser, which would spend seconds and gigabytes on a body of tiny or nested values. */
function checkStructure(text: string): void {
  let depth = 0
  let values = 0
  for (let at = 0; at < text.length; at++) {
    const sign = text[at]
    if (sign === '"') at = endOfString(text, at)
    else if (sign === ']' || sign === '}') depth--
    else if (sign === '[' || sign === '{' || sign === ',') {
      if (sign !== ',' && ++depth > depthMax)
        throw new ApiError('LimitExceeded', `the body is nested more than ${depthMax} deep`)
      if (++values > valuesMax)
        throw new ApiError('LimitExceeded', `the body has more than ${valuesMax} values: split the request`)
    }
  }
}

function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let backslashes = 0
    while (text[at - backslashes - 1] === '\\') backslashes++
    if (backslashes % 2 === 0) return at
  }
  return text.length
}

export function parseBody<S extends v.GenericSchema>(schema: S, body: Buffer): v.InferOutput<S> {
  if (!isUtf8(body)) throw invalid('the body is not UTF-8')
  // PowerShell and some editors begin a file with a byte order mark.
  const text = body.toString().replace(/^\ufeff/, '')
  checkStructure(text)
  return validated(schema, parseJson(text))
}

export function validated<S extends v.GenericSchema>(schema: S, data: unknown): v.InferOutput<S> {
  const result = v.safeParse(schema, data, { abortEarly: true })
  if (result.success) return result.output
  const [issue] = result.issues
  const at = (issue.path ?? [])
    .map(({ key }) => (typeof key === 'number' ? `[${key}]` : `.${String(key)}`))
    .join('')
    .slice(1, messageCharsMax)
  const isAboutField = issue.path?.at(-1)?.origin === 'key'
  const problem = !isAboutField ? issue.message : issue.expected === 'never' ? 'unknown field' : 'missing field'
  const message = `${at || 'the request'}: ${problem.slice(0, messageCharsMax)}`
  throw new ApiError('InvalidArgument', message, at || undefined)
}
