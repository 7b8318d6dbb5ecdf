--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: orders; Type: TABLE; Schema: public; Owner: postgres
--

CREATE TABLE public.orders (
    stream text NOT NULL,
    stream_sequence bigint NOT NULL,
    "timestamp" timestamp with time zone NOT NULL,
    subject text,
    message_id text,
    headers jsonb,
    payload jsonb
);
ALTER TABLE ONLY public.orders ALTER COLUMN stream SET COMPRESSION lz4;
ALTER TABLE ONLY public.orders ALTER COLUMN subject SET COMPRESSION lz4;
ALTER TABLE ONLY public.orders ALTER COLUMN message_id SET COMPRESSION lz4;
ALTER TABLE ONLY public.orders ALTER COLUMN headers SET COMPRESSION lz4;
ALTER TABLE ONLY public.orders ALTER COLUMN payload SET COMPRESSION lz4;


ALTER TABLE public.orders OWNER TO postgres;

--
-- Data for Name: orders; Type: TABLE DATA; Schema: public; Owner: postgres
--

INSERT INTO public.orders VALUES ('ORDERS', 1, '2027-01-09 20:51:50.867508+00', 'orders.new', NULL, '{}', '{"order": 1}');
INSERT INTO public.orders VALUES ('ORDERS', 2, '2027-01-09 20:51:50.867915+00', 'orders.new', NULL, '{}', '{"order": 2}');
INSERT INTO public.orders VALUES ('ORDERS', 3, '2027-01-09 20:51:50.868166+00', 'orders.new', NULL, '{}', '{"order": 3}');


--
-- Name: orders orders_pkey; Type: CONSTRAINT; Schema: public; Owner: postgres
--

ALTER TABLE ONLY public.orders
    ADD CONSTRAINT orders_pkey PRIMARY KEY (stream, stream_sequence, "timestamp");


--
-- PostgreSQL database dump complete
--


