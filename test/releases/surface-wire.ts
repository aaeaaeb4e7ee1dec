/** The wire protocols' part of the public surface: FlatBuffers schemas, and the gRPC methods that a port serves. */
import { once } from 'node:events'
import { readFileSync, readdirSync } from 'node:fs'
import { connect, type IncomingHttpHeaders } from 'node:http2'
import { join } from 'node:path'
import { definitions } from '../../src/kvproto/generated/definitions.js'

/** The id, name and type of every table field, and the number of every enum value. */
export function schemaLines(root: string): string[] {
  const folder = join(root, 'schemas')
  const text = readdirSync(folder)
    .filter(name => name.endsWith('.fbs'))
    .map(name => readFileSync(join(folder, name), 'utf8'))
    .join('\n')
  return [...text.replace(/\/\/.*/g, '').matchAll(/^(table|struct|enum) (\w+)[^{]*\{([^}]*)\}/gm)].flatMap(
    ([, kind, owner, body]) => {
      let number = -1
      return body!
        .split(kind === 'enum' ? ',' : ';')
        .filter(member => member.trim() !== '')
        .map(member => {
          const given = (kind === 'enum' ? /= *(\d+)/ : /\bid: *(\d+)/).exec(member)?.[1]
          number = given === undefined ? number + 1 : Number(given)
          return `wire ${owner} ${number} ${member.replace(kind === 'enum' ? /=[^]*/ : /\([^]*/, '').replace(/\s/g, '')}`
        })
    },
  )
}

interface Namespace {
  readonly nested?: Readonly<Record<string, Namespace>>
  readonly methods?: object
}

const pathsOf = (name: string, { nested = {}, methods = {} }: Namespace): string[] => [
  ...Object.keys(methods).map(method => `/${name}/${method}`),
  ...Object.entries(nested).flatMap(([inner, namespace]) =>
    pathsOf(name === '' ? inner : `${name}.${inner}`, namespace),
  ),
]

/** One message that is no valid protobuf, so that a method fails before it does anything. */
const malformedMessage = Buffer.of(0, 0, 0, 0, 1, 0xff)
const unimplemented = '12'

/** Those methods of this tree's `.proto` files to which the port responds with any status but UNIMPLEMENTED. */
export async function grpcMethodsAt(address: string): Promise<string[]> {
  const session = connect(`http://${address}`)
  try {
    await once(session, 'connect')
    const served: string[] = []
    for (const path of pathsOf('', definitions)) {
      const stream = session.request({
        ':method': 'POST',
        ':path': path,
        'content-type': 'application/grpc',
        te: 'trailers',
      })
      stream.end(malformedMessage)
      const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders]
      if (headers['grpc-status'] !== unimplemented) served.push(path)
      stream.destroy()
    }
    return served
  } finally {
    session.destroy()
  }
}
