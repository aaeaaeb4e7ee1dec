/** Builds the OpenAPI 3.1 document from the routes and their schemas. */
import { toJsonSchema, toJsonSchemaDefs, type ConversionConfig, type JsonSchema } from '@valibot/to-json-schema'
import { karstVersion } from '../runtime/version.js'
import { statuses } from './errors.js'
import { routes, type Route } from './routes.js'
import { namedSchemas } from './schemas.js'

const refOf = (name: string): string => `#/components/schemas/${name}`

const conversion: ConversionConfig = {
  target: 'draft-2020-12',
  overrideRef: ({ referenceId }) => refOf(referenceId),
  // The only custom schema is that of a row.
  overrideSchema: ({ valibotSchema }) =>
    valibotSchema.type === 'custom' ? { type: 'object', additionalProperties: true } : undefined,
}

export const jsonSchemas = (): Record<string, JsonSchema> => toJsonSchemaDefs(namedSchemas, conversion)

export interface Parameter {
  readonly name: string
  readonly in: 'path' | 'query' | 'header'
  readonly required: boolean
  readonly description: string | undefined
  readonly schema: JsonSchema
}

export function parametersOf({ path, query, headers = {} }: Route): Parameter[] {
  const keyspace: Parameter = {
    name: 'keyspace',
    in: 'path',
    required: true,
    description: "The keyspace's name or number, as the access file lists it.",
    schema: { type: 'string', pattern: '^[A-Za-z0-9_-]{1,64}$', examples: ['DEFAULT'] },
  }
  const fields = (query && toJsonSchema(query, conversion).properties) as Record<string, JsonSchema> | undefined
  return [
    ...(path.includes('{keyspace}') ? [keyspace] : []),
    ...Object.entries(fields ?? {}).map(
      ([name, { description, ...schema }]): Parameter => ({ name, in: 'query', required: false, description, schema }),
    ),
    ...Object.entries(headers).map(
      ([name, { about, pattern }]): Parameter => ({
        name,
        in: 'header',
        required: false,
        description: about,
        schema: { type: 'string', pattern: pattern.source },
      }),
    ),
  ]
}

/** The error codes of each status. */
export const codesByStatus = (): [number, string[]][] =>
  [...Map.groupBy(Object.entries(statuses), ([, status]) => status)]
    .map(([status, entries]): [number, string[]] => [status, entries.map(([code]) => code)])
    .sort(([left], [right]) => left - right)

const contentOf = (type: string): object =>
  type.includes('/')
    ? { [type]: { schema: { type: type === 'application/json' ? 'object' : 'string' } } }
    : { 'application/json': { schema: { $ref: refOf(type) } } }

function operationOf(name: string, route: Route): object {
  const errors = codesByStatus().map(([status, codes]) => [
    status,
    { description: codes.join(', '), content: contentOf('ErrorResponse') },
  ])
  return {
    operationId: name,
    summary: route.summary,
    parameters: parametersOf(route),
    ...(route.needs === 'nothing' && { security: [] }),
    ...(route.body !== undefined && { requestBody: { required: true, content: contentOf(route.body) } }),
    responses: { 200: { description: 'Success', content: contentOf(route.response) }, ...Object.fromEntries(errors) },
  }
}

export const openApiDocument = (): object => ({
  openapi: '3.1.0',
  info: {
    title: 'karst',
    version: karstVersion(),
    description: "karst's transactions, tables and watches. A client certificate may take the place of the token.",
  },
  security: [{ token: [] }],
  paths: Object.fromEntries(
    Object.entries(routes).map(([name, route]) => [
      route.path,
      { [route.method.toLowerCase()]: operationOf(name, route) },
    ]),
  ),
  components: { schemas: jsonSchemas(), securitySchemes: { token: { type: 'http', scheme: 'bearer' } } },
})
