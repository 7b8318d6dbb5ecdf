#variable_conflict use_column
DECLARE
    jetsink_next integer := current_setting('jetsink.next');
    jetsink_size integer := current_setting('jetsink.part_size');
    jetsink_budget integer := {max_subtransactions};
    jetsink_errors json[] := ARRAY[]::json[];
    jetsink_whole {parts}[];
    jetsink_part {parts}[];
    jetsink_item {parts};
    jetsink_first integer;
    jetsink_last integer;
    jetsink_culprit integer;
    jetsink_code text;
    jetsink_column text;
    jetsink_constraint text;
    jetsink_detail text;
    jetsink_context text;
    jetsink_is_raised boolean;
BEGIN
    -- Each part must show its own missing parents. Other constraints stay deferred, since they can
    -- refuse a good row if they are checked early.
    FOR jetsink_constraint IN
        SELECT format('%s.%I', connamespace::regnamespace, conname) FROM pg_constraint
        WHERE conrelid = {table}::regclass AND contype = 'f' AND condeferred
    LOOP
        EXECUTE format('SET CONSTRAINTS %s IMMEDIATE', jetsink_constraint);
    END LOOP;

    <<jetsink_search>>
    FOR jetsink_first, jetsink_last, jetsink_whole IN
        SELECT min(jetsink_message), max(jetsink_message), array_agg(jetsink_staged)
        FROM (SELECT jetsink_message, jetsink_staged FROM {parts} AS jetsink_staged
              WHERE jetsink_message >= jetsink_next
                  AND jetsink_message < jetsink_next + jetsink_size * {max_subtransactions}
              ORDER BY jetsink_message / jetsink_size, jetsink_line) AS sorted
        GROUP BY jetsink_message / jetsink_size ORDER BY jetsink_message / jetsink_size
    LOOP
        EXIT WHEN jetsink_budget <= 0;
        IF jetsink_first < jetsink_last THEN
            jetsink_budget := jetsink_budget - 1;
            jetsink_part := jetsink_whole;
            BEGIN
                {insert};
                jetsink_next := jetsink_last + 1;
                CONTINUE;
            EXCEPTION
                WHEN {conflicts} THEN RAISE;
                WHEN OTHERS THEN NULL;
            END;
        END IF;

        FOR jetsink_alone IN jetsink_first..jetsink_last LOOP
            EXIT jetsink_search WHEN jetsink_budget <= 0;
            jetsink_budget := jetsink_budget - 1;
            jetsink_next := jetsink_alone + 1;
            jetsink_part := NULL;
            FOREACH jetsink_item IN ARRAY jetsink_whole LOOP
                IF jetsink_item.jetsink_message = jetsink_alone THEN
                    jetsink_part := jetsink_part || jetsink_item;
                END IF;
            END LOOP;
            BEGIN
                {insert};
                CONTINUE;
            EXCEPTION WHEN OTHERS THEN
                GET STACKED DIAGNOSTICS jetsink_code = RETURNED_SQLSTATE,
                    jetsink_column = COLUMN_NAME, jetsink_constraint = CONSTRAINT_NAME,
                    jetsink_detail = PG_EXCEPTION_DETAIL, jetsink_context = PG_EXCEPTION_CONTEXT;
                -- The first line names the failed statement, and no translation changes these words.
                jetsink_context := split_part(jetsink_context, chr(10), 1);
                jetsink_is_raised := jetsink_context LIKE '%PL/pgSQL%RAISE%';
                IF NOT jetsink_is_raised AND jetsink_code !~ '{errors_of_rows}' THEN
                    RAISE;
                END IF;
            END;

            -- A message is judged by one statement with all its rows. This only finds the item to name.
            jetsink_culprit := jetsink_part[1].jetsink_line;
            IF cardinality(jetsink_part) > 1 THEN
                jetsink_budget := jetsink_budget - 1;
                BEGIN
                    FOREACH jetsink_item IN ARRAY jetsink_part LOOP
                        jetsink_culprit := jetsink_item.jetsink_line;
                        jetsink_part := ARRAY[jetsink_item];
                        {insert};
                    END LOOP;
                    RAISE 'undo';
                EXCEPTION
                    WHEN {conflicts} THEN RAISE;
                    WHEN OTHERS THEN NULL;
                END;
            END IF;
            jetsink_errors := jetsink_errors || json_build_object(
                'line', jetsink_culprit, 'code', jetsink_code, 'is_raised', jetsink_is_raised,
                'partition_key', CASE WHEN jetsink_code = '23514' AND jetsink_constraint = ''
                    THEN substring(jetsink_detail FROM '[(](.*?)[)] = [(]') END,
                'column', nullif(jetsink_column, ''), 'constraint', nullif(jetsink_constraint, ''));
        END LOOP;
    END LOOP;
    PERFORM set_config('jetsink.step',
        json_build_object('next', jetsink_next, 'errors', jetsink_errors)::text, true);
END
